//! The indexes of a mirrored table.

/// A JSON array with the valid indexes of the table `c`. It has no expression or predicate, because those can contain values
/// (invariant 16).
pub(super) const INDEXES: &str = "ARRAY(SELECT json_build_object('name', x.relname, 'columns', k.columns, \
    'descending', coalesce(k.descending, '{}'), 'is_wide', m.amname = 'hash', 'omission', CASE \
    WHEN i.indexprs IS NOT NULL THEN 'it has an expression' WHEN i.indpred IS NOT NULL THEN 'it is partial' \
    WHEN m.amname NOT IN ('btree', 'hash') THEN 'it uses ' || m.amname \
    WHEN k.is_special THEN 'it has its own operator class or collation' END) \
    FROM pg_index i JOIN pg_class x ON x.oid = i.indexrelid JOIN pg_am m ON m.oid = x.relam, \
    LATERAL (SELECT array_agg(i.indkey[s] ORDER BY s) AS columns, \
    array_agg(i.indkey[s] ORDER BY s) FILTER (WHERE i.indoption[s] & 1 = 1) AS descending, \
    bool_or((SELECT NOT opcdefault FROM pg_opclass o WHERE o.oid = i.indclass[s]) OR i.indcollation[s] <> \
    (SELECT attcollation FROM pg_attribute WHERE attrelid = c.oid AND attnum = i.indkey[s])) AS is_special \
    FROM unnest(ARRAY(SELECT generate_series(0, i.indnkeyatts - 1))) s) k \
    WHERE i.indrelid = c.oid AND i.indisvalid ORDER BY x.relname)";
