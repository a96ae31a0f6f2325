DECLARE
    own CONSTANT oid := (SELECT oid FROM pg_publication WHERE pubname = {{publication}} AND pg_has_role(pubowner, 'USAGE'));
    known CONSTANT text := obj_description(own, 'pg_publication');
    lines text[];
BEGIN
    -- A partition has its table's restriction only until it is detached.
    lines := ARRAY(
        WITH RECURSIVE restricted (oid) AS (
            SELECT prrelid FROM {{entries}} e WHERE prpubid = own AND {{restricts}}
            UNION
            SELECT inhrelid FROM restricted JOIN pg_class p USING (oid) JOIN pg_inherits ON inhparent = p.oid WHERE p.relkind = 'p'
        )
        SELECT json_build_array(c.oid::int8, nspname, relname)::text
        FROM restricted JOIN pg_class c USING (oid) JOIN pg_namespace n ON n.oid = relnamespace);
    IF own IS NULL OR lines = '{}' AND NOT {{was_restricted}} THEN
        RETURN;
    END IF;

    lines := ARRAY(SELECT unnest(lines) EXCEPT SELECT unnest(string_to_array(known, chr(10))) ORDER BY 1);
    IF strpos(coalesce(known, ''), {{mark}}) = 0 THEN
        lines := {{mark}}::text || lines;
    END IF;
    IF lines <> '{}' THEN
        EXECUTE format('COMMENT ON PUBLICATION %I IS %L', {{publication}}, array_to_string(known || lines, chr(10)));
    END IF;
END
