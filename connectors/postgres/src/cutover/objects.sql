-- The objects of a database, each as the JSON of a cutover's `Object`. It follows the common table expressions of `inventory.rs`.
, holders AS (
    -- The tables, and their partitions under the id of the root.
    SELECT oid, id, sql, '' AS prefix FROM tables
    UNION ALL
    SELECT oid, (SELECT id FROM relations o WHERE o.oid = pg_partition_root(r.oid)), sql, relname || '.'
    FROM relations r WHERE relispartition AND relkind IN ('r', 'p')
), columns AS (
    SELECT t.id, a.attname::text AS name, a.attnotnull, a.attidentity, a.attgenerated, a.attrelid, a.attnum, d.oid AS default_id,
        format('ALTER TABLE %s ALTER %I ', t.sql, a.attname) AS alteration, pg_get_expr(d.adbin, d.adrelid, true) AS expression,
        format_type(a.atttypid, a.atttypmod) AS type,
        (SELECT format(' COLLATE %s.%I', l.collnamespace::regnamespace, l.collname) FROM pg_collation l
            WHERE l.oid = a.attcollation AND l.collname <> 'default') AS collate_clause
    FROM tables t JOIN pg_attribute a ON a.attrelid = t.oid AND a.attnum > 0 AND NOT a.attisdropped
    LEFT JOIN pg_attrdef d ON (d.adrelid, d.adnum) = (a.attrelid, a.attnum)
), constraints AS (
    SELECT t.id, t.sql, t.prefix, k.*, pg_get_constraintdef(k.oid, true) AS definition,
        array_to_string(ARRAY(SELECT (SELECT attname FROM pg_attribute WHERE attrelid = k.conrelid AND attnum = n)
            FROM unnest(k.conkey) n), ',') AS own,
        array_to_string(ARRAY(SELECT (SELECT attname FROM pg_attribute WHERE attrelid = k.confrelid AND attnum = n)
            FROM unnest(k.confkey) n), ',') AS referenced
    FROM holders t JOIN pg_constraint k ON k.conrelid = t.oid AND k.contype IN ('p', 'u', 'c', 'x', 'f') AND k.conparentid = 0
    WHERE t.prefix = '' OR k.coninhcount = 0
)
SELECT json_build_object('kind', 'column', 'table', id, 'name', name, 'signature', name, 'definition', concat(type, collate_clause),
    'create', format('%sTYPE %s%s USING %I::%2$s;', alteration, type, collate_clause, name))
FROM columns
UNION ALL
SELECT json_build_object('kind', 'not_null', 'table', id, 'name', name, 'signature', name,
    'create', alteration || 'SET NOT NULL;', 'drop', alteration || 'DROP NOT NULL;')
FROM columns WHERE attnotnull
UNION ALL
SELECT json_build_object('kind', 'default', 'table', id, 'name', name, 'signature', name,
    'definition', CASE WHEN expression ~ '^nextval[(][^()]*[)]$' THEN 'nextval' ELSE concat(attgenerated, ' ', expression) END,
    'create', CASE WHEN attgenerated = '' THEN format('%sSET DEFAULT %s;', alteration, expression) END,
    'drop', CASE WHEN attgenerated = '' THEN alteration || 'DROP DEFAULT;' END)
FROM columns WHERE default_id IS NOT NULL
UNION ALL
SELECT json_build_object('kind', 'default', 'table', id, 'name', name, 'signature', name, 'definition', concat('identity ', attidentity),
    'create', format('%sADD GENERATED %s AS IDENTITY%s;', alteration, CASE attidentity WHEN 'a' THEN 'ALWAYS' ELSE 'BY DEFAULT' END,
        (SELECT format(' (SEQUENCE NAME %s INCREMENT %s)', s.seqrelid::regclass, s.seqincrement)
            FROM pg_depend d JOIN pg_sequence s ON s.seqrelid = d.objid
            WHERE (d.refclassid, d.refobjid, d.refobjsubid, d.deptype) = ('pg_class'::regclass, attrelid, attnum, 'i')
            AND d.classid = 'pg_class'::regclass LIMIT 1)),
    'drop', alteration || 'DROP IDENTITY;')
FROM columns WHERE attidentity <> ''
UNION ALL
SELECT json_build_object('kind', CASE contype WHEN 'f' THEN 'foreign_key' ELSE 'constraint' END, 'table', id, 'name', prefix || conname,
    'is_of_partition', prefix <> '', 'rename', format('ALTER TABLE %s RENAME CONSTRAINT %I TO', sql, conname),
    'signature', prefix || CASE WHEN contype = 'f' THEN own || '>' || referenced WHEN contype IN ('p', 'u') THEN own ELSE conname::text END,
    'is_unique', contype IN ('p', 'u'),
    'references', (SELECT json_build_array(n.nspname, r.relname) FROM pg_class r JOIN pg_namespace n ON n.oid = r.relnamespace
        WHERE r.oid = confrelid),
    'definition', replace(definition, 'REFERENCES ' || confrelid::regclass, ''),
    'create', format('ALTER TABLE %s ADD CONSTRAINT %I %s;', sql, conname, definition),
    'drop', format('ALTER TABLE %s DROP CONSTRAINT %I;', sql, conname))
FROM constraints
UNION ALL
SELECT json_build_object('kind', 'index', 'table', t.id, 'name', x.relname, 'is_unique', i.indisunique, 'is_of_partition', prefix <> '',
    'signature', prefix || CASE WHEN i.indexprs IS NULL AND i.indpred IS NULL THEN array_to_string(ARRAY(
        SELECT (SELECT attname FROM pg_attribute WHERE attrelid = t.oid AND attnum = n)
        FROM unnest((i.indkey::int2[])[0:i.indnkeyatts - 1]) n), ',') ELSE x.relname::text END,
    'definition', substr(d, strpos(d, t.sql || ' USING ') + length(t.sql)),
    'create', replace(d, ' ON ONLY ' || t.sql, ' ON ' || t.sql) || ';',
    'drop', format('DROP INDEX IF EXISTS %s;', x.oid::regclass), 'rename', format('ALTER INDEX %s RENAME TO', x.oid::regclass))
FROM holders t JOIN pg_index i ON i.indrelid = t.oid JOIN pg_class x ON x.oid = i.indexrelid, pg_get_indexdef(x.oid, 0, true) d
WHERE i.indisvalid AND NOT x.relispartition AND d IS NOT NULL AND i.indexrelid NOT IN (SELECT conindid FROM constraints WHERE contype IN ('p', 'u', 'x'))
UNION ALL
SELECT json_build_object('kind', 'partitioning', 'table', id, 'definition', pg_get_partkeydef(oid)) FROM tables WHERE relkind = 'p'
UNION ALL
(SELECT json_build_object('kind', 'partitioning', 'table', t.id, 'name', r.relname, 'is_of_partition', true,
    'signature', concat(p.level, ' ', pg_get_expr(r.relpartbound, r.oid)), 'definition', concat(pg_get_partkeydef(r.oid)),
    'create', CASE WHEN r.relkind <> 'f' THEN format('CREATE TABLE %s PARTITION OF %s %s%s;', r.sql, p.parentrelid,
        pg_get_expr(r.relpartbound, r.oid), ' PARTITION BY ' || pg_get_partkeydef(r.oid)) END)
FROM tables t, pg_partition_tree(t.oid) p, LATERAL (SELECT * FROM relations WHERE oid = p.relid OFFSET 0) r
WHERE t.relkind = 'p' AND p.level > 0 ORDER BY p.level)
UNION ALL
SELECT json_build_object('kind', 'trigger', 'table', t.id, 'name', g.tgname, 'signature', g.tgname,
    'definition', concat(g.tgenabled, replace(d, t.sql, '')), 'create', CASE g.tgenabled WHEN 'O' THEN d || ';' END,
    'drop', format('DROP TRIGGER %I ON %s;', g.tgname, t.sql))
FROM tables t JOIN pg_trigger g ON g.tgrelid = t.oid AND NOT g.tgisinternal, pg_get_triggerdef(g.oid, true) d
UNION ALL
SELECT json_build_object('kind', 'policy', 'table', id, 'definition', relforcerowsecurity::text,
    'create', format('ALTER TABLE %s ENABLE ROW LEVEL SECURITY, %sFORCE ROW LEVEL SECURITY;', sql,
        CASE WHEN NOT relforcerowsecurity THEN 'NO ' END))
FROM tables WHERE relrowsecurity
UNION ALL
SELECT json_build_object('kind', 'policy', 'table', t.id, 'name', p.polname, 'signature', p.polname,
    'definition', concat(p.polcmd, p.polpermissive, ARRAY(SELECT o::regrole::text COLLATE "C" FROM unnest(p.polroles) o ORDER BY 1),
        pg_get_expr(p.polqual, t.oid, true), ';', pg_get_expr(p.polwithcheck, t.oid, true)))
FROM tables t JOIN pg_policy p ON p.polrelid = t.oid
UNION ALL
-- From version 16 on, a view's query omits the qualifiers that it does not need.
(SELECT json_build_object('kind', 'view', 'name', sql, 'signature', name,
    'definition', concat(reloptions) || regexp_replace(pg_get_viewdef(oid, true), '("[^"]*"|[[:alpha:]_][[:alnum:]_]*)[.]', '', 'g'),
    'create', CASE relkind WHEN 'v' THEN format('CREATE OR REPLACE VIEW %s%s AS %s', sql,
        ' WITH (' || array_to_string(reloptions, ', ') || ')', pg_get_viewdef(oid)) END)
FROM relations r WHERE relkind IN ('v', 'm') AND oid NOT IN (TABLE members) ORDER BY oid)
UNION ALL
SELECT json_build_object('kind', 'function', 'name', p.oid::regprocedure, 'signature', n.nspname || '.' || p.proname,
    'definition', concat(pg_get_function_identity_arguments(p.oid), p.prosecdef, has_function_privilege('public', p.oid, 'EXECUTE'), p.prosrc),
    -- Its body may use a view that comes later. Every role may run a new function, so the source's privileges follow at once.
    'create', CASE WHEN p.prokind <> 'a' THEN concat('BEGIN; SET LOCAL check_function_bodies = off; ', pg_get_functiondef(p.oid), ';',
        format(' REVOKE ALL ON ROUTINE %s FROM PUBLIC;', p.oid::regprocedure),
        (SELECT string_agg(format(' GRANT EXECUTE ON ROUTINE %s TO %s;', p.oid::regprocedure,
            coalesce(nullif(grantee, 0)::regrole::text, 'PUBLIC')), '')
            FROM aclexplode(coalesce(p.proacl, acldefault('f', p.proowner))) WHERE grantee <> p.proowner),
        CASE WHEN p.prosecdef THEN format(' ALTER ROUTINE %s OWNER TO %s;', p.oid::regprocedure, p.proowner::regrole) END,
        ' COMMIT;') END)
FROM pg_proc p JOIN schemas n ON n.oid = p.pronamespace WHERE p.oid NOT IN (TABLE members)
UNION ALL
(SELECT json_build_object('kind', 'type', 'name', y.oid::regtype, 'signature', y.oid::regtype,
    'definition', concat(ARRAY(SELECT enumlabel FROM pg_enum WHERE enumtypid = y.oid ORDER BY enumsortorder), y.typnotnull,
        pg_get_expr(y.typdefaultbin, 0, true),
        ARRAY(SELECT pg_get_constraintdef(oid, true) FROM pg_constraint WHERE contypid = y.oid AND contype = 'c' ORDER BY conname)),
    'create', CASE y.typtype WHEN 'e' THEN format('CREATE TYPE %s AS ENUM (%s);', y.oid::regtype,
        (SELECT string_agg(quote_literal(enumlabel), ', ' ORDER BY enumsortorder) FROM pg_enum WHERE enumtypid = y.oid))
    ELSE concat('CREATE DOMAIN ', y.oid::regtype, ' AS ', format_type(y.typbasetype, y.typtypmod),
        ' DEFAULT ' || pg_get_expr(y.typdefaultbin, 0), CASE WHEN y.typnotnull THEN ' NOT NULL' END, ';',
        (SELECT string_agg(format(' ALTER DOMAIN %s ADD CONSTRAINT %I %s;', y.oid::regtype, conname, pg_get_constraintdef(oid)), '')
            FROM pg_constraint WHERE contypid = y.oid AND contype = 'c')) END)
FROM pg_type y JOIN schemas n ON n.oid = y.typnamespace WHERE y.typtype IN ('e', 'd') AND y.oid NOT IN (TABLE members)
ORDER BY y.oid)
UNION ALL
SELECT json_build_object('kind', 'schema', 'name', nspname, 'signature', nspname, 'create', format('CREATE SCHEMA %I;', nspname))
FROM schemas WHERE oid NOT IN (TABLE members)
UNION ALL
-- The column with ICU's locale has had two names.
SELECT json_build_object('kind', 'locale', 'name', 'of the database', 'definition', replace(lower(concat_ws(' ', encoding,
    datcollate, datctype, to_jsonb(d)->>'daticulocale', to_jsonb(d)->>'datlocale')), '-', ''))
FROM pg_database d WHERE datname = current_database()
UNION ALL
SELECT json_build_object('kind', 'extension', 'name', extname, 'signature', extname,
    'create', format('CREATE EXTENSION %I SCHEMA %s CASCADE;', extname, extnamespace::regnamespace))
FROM pg_extension
UNION ALL
SELECT json_build_object('kind', 'data', 'name', name,
    'definition', 'the rows of a materialized view are not mirrored; refresh it after the cutover')
FROM relations WHERE relkind = 'm' AND relispopulated
UNION ALL
SELECT json_build_object('kind', 'data', 'name', 'large objects', 'definition', 'they are not mirrored; copy them with pg_dump')
WHERE EXISTS (SELECT FROM pg_largeobject_metadata)
