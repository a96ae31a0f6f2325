-- What belongs to a table or a view, each as the JSON of a cutover's `Object`. It follows `common.sql`.
, columns AS (
    SELECT t.id, t.schema, t.sql, t.prefix, t.relkind, t.relispartition, t.root, t.prefix || attname AS name,
        attname, attnotnull, attidentity, attgenerated, attrelid, attnum, attislocal, d.oid AS default_id,
        format('ALTER TABLE %s ALTER %I ', t.sql, attname) AS alteration, pg_get_expr(d.adbin, d.adrelid, true) AS expression,
        format_type(atttypid, atttypmod) AS type, y.typcategory,
        (SELECT format(' COLLATE %s.%I', l.collnamespace::regnamespace, l.collname) FROM pg_collation l
            WHERE l.oid = attcollation AND l.collname <> 'default') AS collate_clause,
        attstattarget, attstorage, y.typstorage, attoptions, {compression} AS compression
    FROM holders t JOIN pg_attribute a ON attrelid = t.oid AND attnum > 0 AND NOT attisdropped
    JOIN pg_type y ON y.oid = atttypid LEFT JOIN pg_attrdef d ON (d.adrelid, d.adnum) = (attrelid, attnum)
), constraints AS (
    SELECT t.id, t.schema, t.sql, t.prefix, t.relispartition, k.*, pg_get_constraintdef(k.oid, true) AS definition,
        coalesce(pg_partition_root(k.confrelid)::oid, k.confrelid) AS referenced_root,
        array_to_string(ARRAY(SELECT (SELECT attname FROM pg_attribute WHERE attrelid = k.conrelid AND attnum = n)
            FROM unnest(k.conkey) n), ',') AS own,
        array_to_string(ARRAY(SELECT (SELECT attname FROM pg_attribute WHERE attrelid = k.confrelid AND attnum = n)
            FROM unnest(k.confkey) n), ',') AS referenced
    FROM holders t JOIN pg_constraint k ON k.conrelid = t.oid AND k.contype IN ('p', 'u', 'c', 'x', 'f') AND k.conparentid = 0
    WHERE k.coninhcount = 0
), storage_words (code, word) AS (
    VALUES ('p', 'PLAIN'), ('e', 'EXTERNAL'), ('m', 'MAIN'), ('x', 'EXTENDED')
), firing_words (code, word) AS (
    VALUES ('D', 'DISABLE'), ('O', 'ENABLE'), ('A', 'ENABLE ALWAYS'), ('R', 'ENABLE REPLICA')
)
SELECT json_build_object('kind', 'table', 'id', 'pg_class:' || oid, 'table', id, 'definition', reloftype::regtype,
    'drop', format('DROP TABLE %s;', sql), 'is_risky_to_drop', true)
FROM tables
UNION ALL
SELECT json_build_object('kind', 'table', 'table', t.id, 'name', 'parent ' || p.relname, 'signature', 'parent', 'references', p.id,
    'create', format('ALTER TABLE %s INHERIT %s;', t.sql, p.sql), 'is_risky_to_create', true,
    'drop', format('ALTER TABLE %s NO INHERIT %s;', t.sql, p.sql))
FROM tables t JOIN pg_inherits ON inhrelid = t.oid JOIN relations p ON p.oid = inhparent
UNION ALL
-- The sink adds columns itself, so a missing one is excluded, or about to be renamed. A conversion must keep the values:
-- an explicit cast would truncate a string, and the user's time zone would shift a time.
(SELECT json_build_object('kind', 'column', 'id', concat('pg_class:', attrelid, ':', attnum), 'table', id, 'name', name,
    'definition', concat(type, collate_clause),
    'create', format('ALTER TABLE %s ADD %I %s%s;', sql, attname, type, collate_clause), 'is_risky_to_create', true,
    'alter', CASE WHEN attislocal THEN format('%s%sTYPE %s%s%s;', CASE typcategory WHEN 'D' THEN 'SET timezone = UTC; ' END,
        alteration, type, collate_clause, CASE WHEN attgenerated = '' AND typcategory <> 'S'
        THEN format(' USING %I%s::%s', attname, CASE WHEN typcategory IN ('A', 'C', 'E') THEN '::text' END, type) END) END,
    'drop', format('ALTER TABLE %s DROP %I;', sql, attname), 'is_risky_to_drop', true)
FROM columns WHERE prefix = '' ORDER BY attrelid, attnum)
UNION ALL
-- Of a partition's columns, only what differs from the root is listed.
SELECT json_build_object('kind', 'not_null', 'id', concat('not_null:', attrelid, ':', attnum), 'table', id, 'schema', schema,
    'name', name, 'is_of_partition', relispartition,
    'definition', validity, 'drop', alteration || 'DROP NOT NULL;',
    'create', CASE validity WHEN '' THEN alteration || 'SET NOT NULL;'
        ELSE format('ALTER TABLE %s ADD NOT NULL %I NOT VALID;', sql, attname) END)
FROM columns c, concat((SELECT 'NOT VALID' FROM pg_constraint
    WHERE conrelid = attrelid AND contype = 'n' AND conkey[1] = attnum AND NOT convalidated)) validity
WHERE attnotnull AND NOT (relispartition
    AND (SELECT r.attnotnull FROM pg_attribute r WHERE (r.attrelid, r.attname) = (root, c.attname)))
UNION ALL
-- The comparison of sequences shows which one a default uses. The sequence of an identity is dropped with it.
SELECT json_build_object('kind', 'default', 'id', 'pg_attrdef:' || default_id, 'table', id, 'schema', schema, 'name', name,
    'is_of_partition', relispartition, 'definition', CASE WHEN sequence IS NULL THEN expression ELSE 'nextval' END,
    'interface', 'default', 'alter', setting, 'drop', alteration || 'DROP DEFAULT;',
    'create', concat('CREATE SEQUENCE IF NOT EXISTS ' || replace(sequence, $$''$$, $$'$$) || '; ', setting))
FROM columns c, format('%sSET DEFAULT %s;', alteration, coalesce(expression, 'NULL')) setting,
    substring(expression FROM $$^nextval[(]'([^()]*)'::regclass[)]$$ || '$') sequence
WHERE attgenerated = '' AND expression IS DISTINCT FROM CASE WHEN relispartition THEN (
    SELECT pg_get_expr(adbin, adrelid, true) FROM pg_attribute r JOIN pg_attrdef ON (adrelid, adnum) = (r.attrelid, r.attnum)
    WHERE (r.attrelid, r.attname) = (root, c.attname)) END
UNION ALL
SELECT json_build_object('kind', 'default', 'id', 'pg_attrdef:' || default_id, 'table', id, 'name', name,
    'definition', concat('generated ', attgenerated, ' ', expression), 'interface', 'generated',
    'create', format('ALTER TABLE %s DROP %I, ADD %2$I %s%s GENERATED ALWAYS AS (%s) %s;', sql, attname, type, collate_clause,
        expression, CASE attgenerated WHEN 's' THEN 'STORED' ELSE 'VIRTUAL' END), 'is_risky_to_create', true,
    'drop', CASE attgenerated WHEN 's' THEN alteration || 'DROP EXPRESSION;' END)
FROM columns WHERE attgenerated <> '' AND prefix = ''
UNION ALL
-- If the column was a `serial`, its former sequence has the name that the new one needs.
SELECT json_build_object('kind', 'default', 'table', id, 'name', name, 'definition', generated, 'interface', 'identity',
    'create', (SELECT format('ALTER SEQUENCE IF EXISTS %s OWNED BY NONE; ALTER SEQUENCE IF EXISTS %1$s RENAME TO %I; '
            '%sADD %s AS IDENTITY (SEQUENCE NAME %1$s %5$s);', objid::regclass, 'replaced_' || objid, alteration, generated, options)
        FROM pg_depend JOIN sequences ON seqrelid = objid
        WHERE (refclassid, refobjid, refobjsubid, deptype) = ('pg_class'::regclass, attrelid, attnum, 'i')
        AND classid = 'pg_class'::regclass LIMIT 1),
    'alter', format('%sSET %s;', alteration, generated), 'drop', alteration || 'DROP IDENTITY;')
FROM columns, concat('GENERATED ', CASE attidentity WHEN 'a' THEN 'ALWAYS' ELSE 'BY DEFAULT' END) generated
WHERE attidentity <> '' AND prefix = ''
UNION ALL
SELECT json_build_object('kind', CASE contype WHEN 'f' THEN 'foreign_key' ELSE 'constraint' END, 'id', 'pg_constraint:' || oid,
    'table', id, 'schema', schema, 'name', prefix || conname, 'is_of_partition', relispartition,
    'rename', CASE prefix WHEN '' THEN format('ALTER TABLE %s RENAME CONSTRAINT %I TO', sql, conname) END,
    'signature', prefix || CASE WHEN contype = 'f' THEN own || '>' || referenced WHEN contype IN ('p', 'u') THEN own ELSE conname::text END,
    'is_unique', contype IN ('p', 'u'), 'references', (SELECT r.id FROM relations r WHERE r.oid = referenced_root),
    'definition', replace(definition, 'REFERENCES ' || referenced_root::regclass || '(', '('),
    'interface', regexp_replace(definition, ' NOT VALID$', '') || ';',
    'alter', CASE WHEN convalidated THEN format('ALTER TABLE %s VALIDATE CONSTRAINT %I;', sql, conname) END,
    'create', format('ALTER TABLE %s ADD CONSTRAINT %I %s;', sql, conname, definition),
    'drop', format('ALTER TABLE %s DROP CONSTRAINT %I;', sql, conname))
FROM constraints
UNION ALL
-- An invalid index counts if it rejects duplicates, or is on only some partitions. Any other just occupies its name.
SELECT json_build_object('kind', 'index', 'id', CASE WHEN NOT x.relispartition THEN 'pg_class:' || x.oid END, 'table', t.id,
    'schema', t.schema, 'name', x.relname, 'is_unique', i.indisunique, 'is_of_partition', t.relispartition,
    'is_implied', CASE WHEN x.relispartition THEN (SELECT indisvalid FROM pg_index WHERE indexrelid = pg_partition_root(x.oid))
        ELSE NOT (i.indisvalid OR x.relkind = 'I' OR i.indisunique AND i.indisready) END,
    'signature', concat(CASE WHEN NOT i.indisvalid THEN 'invalid ' END, prefix) || CASE WHEN i.indexprs IS NULL AND i.indpred IS NULL THEN array_to_string(ARRAY(
        SELECT (SELECT attname FROM pg_attribute WHERE attrelid = t.oid AND attnum = n)
        FROM unnest((i.indkey::int2[])[0:i.indnkeyatts - 1]) n), ',') WHEN x.relispartition THEN '' ELSE x.relname::text END,
    'definition', substr(d, strpos(d, t.sql || ' USING ') + length(t.sql)),
    'create', CASE WHEN i.indisvalid THEN replace(d, ' ON ONLY ' || t.sql, ' ON ' || t.sql) || ';' END,
    'drop', CASE WHEN NOT x.relispartition THEN format('DROP INDEX IF EXISTS %s;', x.oid::regclass) END,
    'rename', format('ALTER INDEX IF EXISTS %s RENAME TO', x.oid::regclass))
FROM holders t JOIN pg_index i ON i.indrelid = t.oid JOIN pg_class x ON x.oid = i.indexrelid, pg_get_indexdef(x.oid, 0, true) d
WHERE d IS NOT NULL AND i.indexrelid NOT IN (SELECT conindid FROM constraints WHERE contype IN ('p', 'u', 'x'))
UNION ALL
SELECT json_build_object('kind', 'partitioning', 'table', id, 'definition', pg_get_partkeydef(oid)) FROM tables WHERE relkind = 'p'
UNION ALL
(SELECT json_build_object('kind', 'partitioning', 'id', 'pg_class:' || r.oid, 'table', t.id, 'name', r.relname, 'is_of_partition', true,
    'signature', concat(p.level, ' ', pg_get_expr(r.relpartbound, r.oid)),
    'definition', concat(pg_get_partkeydef(r.oid), nullif(r.relnamespace, t.relnamespace)::regnamespace),
    'create', CASE WHEN r.relkind <> 'f' THEN format('CREATE TABLE %s PARTITION OF %s %s%s;', r.sql, p.parentrelid,
        pg_get_expr(r.relpartbound, r.oid), ' PARTITION BY ' || pg_get_partkeydef(r.oid)) END,
    'drop', format('DROP TABLE %s;', r.sql), 'is_risky_to_drop', true)
FROM tables t, pg_partition_tree(t.oid) p, LATERAL (SELECT * FROM relations WHERE oid = p.relid OFFSET 0) r
WHERE t.relkind = 'p' AND p.level > 0 ORDER BY p.level)
UNION ALL
SELECT json_build_object('kind', lower(h.word), 'id', h.id, 'table', t.id, 'schema', schema, 'name', prefix || h.name,
    'is_of_partition', relispartition, 'definition', concat(enabled, replace(statement, sql, '')), 'interface', statement,
    'alter', firing, 'create', concat(statement, CASE WHEN enabled <> 'O' THEN firing END),
    'drop', CASE WHEN inherited IS NULL THEN format('DROP %s %I ON %s;', h.word, h.name, sql)
        ELSE format('ALTER TABLE %s %s TRIGGER %I;', sql, (SELECT word FROM firing_words WHERE code = inherited), h.name) END)
FROM (
    -- A partition's copy of a trigger can differ only in when it fires.
    SELECT g.tgrelid, 'TRIGGER', 'pg_trigger:' || g.oid, g.tgname, g.tgenabled::text, p.tgenabled::text,
        CASE WHEN p.oid IS NULL THEN pg_get_triggerdef(g.oid, true) || '; '
            ELSE format('ALTER TABLE %s ENABLE TRIGGER %I; ', g.tgrelid::regclass, g.tgname) END
    FROM pg_trigger g LEFT JOIN pg_trigger p ON p.oid = (to_jsonb(g)->>'tgparentid')::oid
    WHERE NOT g.tgisinternal AND g.tgenabled IS DISTINCT FROM p.tgenabled
    UNION ALL
    SELECT ev_class, 'RULE', 'pg_rewrite:' || oid, rulename, ev_enabled::text, NULL, pg_get_ruledef(oid, true) || ' '
    FROM pg_rewrite WHERE ev_type <> '1'
) h (relation, word, id, name, enabled, inherited, statement)
JOIN holders t ON t.oid = relation JOIN firing_words f ON code = enabled,
    format('ALTER TABLE %s %s %s %I;', sql, f.word, h.word, h.name) firing
UNION ALL
-- `DISABLE TRIGGER ALL` also turns off foreign keys, whose definitions do not show that.
SELECT json_build_object('kind', 'trigger', 'table', id, 'name', prefix || '(disabled foreign keys)',
    'drop', format('ALTER TABLE %s ENABLE TRIGGER ALL;', sql))
FROM holders WHERE oid IN (SELECT tgrelid FROM pg_trigger WHERE tgisinternal AND tgconstraint <> 0 AND tgenabled = 'D')
UNION ALL
SELECT json_build_object('kind', 'policy', 'table', id, 'name', rtrim(prefix, '.'), 'is_of_partition', relispartition,
    'definition', concat(relrowsecurity, relforcerowsecurity), 'create', statement, 'alter', CASE WHEN relrowsecurity THEN statement END,
    'drop', format('ALTER TABLE %s DISABLE ROW LEVEL SECURITY, NO FORCE ROW LEVEL SECURITY;', sql), 'is_risky_to_drop', true)
FROM holders, format('ALTER TABLE %s %s%sFORCE ROW LEVEL SECURITY;', sql, CASE WHEN relrowsecurity THEN 'ENABLE ROW LEVEL SECURITY, ' END,
    CASE WHEN NOT relforcerowsecurity THEN 'NO ' END) statement
WHERE relrowsecurity OR relforcerowsecurity
UNION ALL
SELECT json_build_object('kind', 'policy', 'id', 'pg_policy:' || p.oid, 'table', t.id, 'name', prefix || polname,
    'is_of_partition', relispartition, 'definition', replace(statement, sql, ''), 'create', statement || ';',
    'drop', format('DROP POLICY %I ON %s;', polname, sql), 'is_risky_to_drop', true)
FROM holders t JOIN pg_policy p ON polrelid = t.oid, {policy} statement
UNION ALL
SELECT json_build_object('kind', 'statistics', 'id', 'pg_statistic_ext:' || x.oid, 'table', id, 'schema', schema,
    'name', prefix || stxname, 'is_of_partition', relispartition, 'definition', replace(statement, sql, ''), 'create', statement,
    'drop', format('DROP STATISTICS %s;', qualified))
FROM holders t JOIN pg_statistic_ext x ON stxrelid = t.oid, format('%s.%I', stxnamespace::regnamespace, stxname) qualified,
    concat(pg_get_statisticsobjdef(x.oid), ';',
        ' ALTER STATISTICS ' || qualified || ' SET STATISTICS ' || nullif(to_jsonb(x)->>'stxstattarget', '-1') || ';') statement
UNION ALL
-- Each setting that is not the default, with the clauses that set and reset it.
SELECT json_build_object('kind', 'storage', 'table', id, 'schema', schema, 'name', format('%s(%s)', name, label),
    'is_of_partition', relispartition, 'definition', setting, 'create', start || setting || ';', 'alter', start || setting || ';',
    'drop', start || resetting || ';')
FROM (
    SELECT id, schema, relispartition, prefix, format('ALTER TABLE %s ', sql), s.* FROM holders t, LATERAL (
        SELECT 'persistence', 'SET UNLOGGED', 'SET LOGGED' WHERE relpersistence = 'u'
        UNION ALL
        SELECT 'access method', format('SET ACCESS METHOD %I', amname), 'SET ACCESS METHOD heap'
        FROM pg_am WHERE oid = relam AND amname <> 'heap'
        UNION ALL
        SELECT 'cluster', format('CLUSTER ON %I', x.relname), 'SET WITHOUT CLUSTER'
        FROM pg_index JOIN pg_class x ON x.oid = indexrelid WHERE indrelid = t.oid AND indisclustered
        UNION ALL
        SELECT option_name, format('SET (%s = %L)', option_name, option_value), format('RESET (%s)', option_name)
        FROM pg_options_to_table(reloptions || ARRAY(SELECT 'toast.' || unnest(x.reloptions) FROM pg_class x WHERE x.oid = t.reltoastrelid))
    ) s WHERE relkind IN ('r', 'p')
    UNION ALL
    SELECT id, schema, relispartition, name || ' ', alteration, s.* FROM columns, LATERAL (
        SELECT 'statistics', 'SET STATISTICS ' || attstattarget, 'SET STATISTICS -1' WHERE attstattarget >= 0
        UNION ALL
        SELECT 'storage', 'SET STORAGE ' || own.word, 'SET STORAGE ' || usual.word FROM storage_words own, storage_words usual
        WHERE attstorage <> typstorage AND own.code = attstorage::text AND usual.code = typstorage::text
        UNION ALL
        SELECT 'compression', 'SET COMPRESSION ' || CASE compression WHEN 'l' THEN 'lz4' ELSE 'pglz' END, 'SET COMPRESSION DEFAULT'
        WHERE compression <> ''
        UNION ALL
        -- An option with this prefix, such as `pg_attver`, is the server's own bookkeeping, which another server rejects.
        SELECT option_name, format('SET (%s = %L)', option_name, option_value), format('RESET (%s)', option_name)
        FROM pg_options_to_table(attoptions) WHERE option_name !~ '^pg_'
    ) s WHERE relkind <> 'v'
    UNION ALL
    -- The definition of a key omits the options of its index, and that of any index its statistics.
    SELECT id, schema, t.relispartition, x.relname || ' ', format('ALTER INDEX IF EXISTS %s ', x.oid::regclass), s.*
    FROM holders t JOIN pg_index ON indrelid = t.oid JOIN pg_class x ON x.oid = indexrelid, LATERAL (
        SELECT option_name, format('SET (%s = %L)', option_name, option_value), format('RESET (%s)', option_name)
        FROM pg_options_to_table(x.reloptions) WHERE indisunique AND x.relkind = 'i'
        UNION ALL
        SELECT 'statistics ' || attnum, format('ALTER %s SET STATISTICS %s', attnum, attstattarget),
            format('ALTER %s SET STATISTICS -1', attnum)
        FROM pg_attribute WHERE attrelid = x.oid AND attstattarget >= 0
    ) s
) settings (id, schema, relispartition, name, start, label, setting, resetting)
