-- The tables that the configuration selects today. The role may read them, and they are published.
-- A restricted publication gets no table, and the role gets only those that it has.
DO $levada$
DECLARE
    reader CONSTANT name := {{role}};
    publication pg_publication;
    settings jsonb;
    is_restricted CONSTANT bool := (SELECT {{is_restricted}} FROM pg_publication p WHERE pubname = {{publication}});
    published oid[];
    selected record;
BEGIN
    SELECT * INTO STRICT publication FROM pg_publication WHERE pubname = {{publication}};
    settings := to_jsonb(publication);
    IF is_restricted THEN
        published := ARRAY(SELECT relid FROM pg_get_publication_tables(publication.pubname::text));
    END IF;

    FOR selected IN
        SELECT c.oid, c.oid::regclass AS relation, c.relnamespace
        FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace,
            LATERAL (SELECT n.nspname::text COLLATE "C", (n.nspname || '.' || c.relname) COLLATE "C") names (schema, qualified)
        WHERE c.relkind IN ('r', 'p') AND c.relpersistence = 'p' AND c.oid >= 16384
            AND CASE WHEN (settings ->> 'pubviaroot')::bool THEN NOT c.relispartition ELSE c.relkind = 'r' END
            AND {{selection}}
        ORDER BY qualified
    LOOP
        IF is_restricted AND selected.oid <> ALL (published) THEN
            RAISE NOTICE 'table % is not published, because the publication is restricted', selected.relation;
            CONTINUE;
        END IF;

        IF NOT has_schema_privilege(reader, selected.relnamespace, 'USAGE') THEN
            EXECUTE format('GRANT USAGE ON SCHEMA %s TO %I', selected.relnamespace::regnamespace, reader);
        END IF;
        IF NOT has_any_column_privilege(reader, selected.oid, 'SELECT') THEN
            -- GRANT takes no lock, so it could make a concurrent migration of the table fail.
            EXECUTE format('LOCK TABLE ONLY %s IN SHARE UPDATE EXCLUSIVE MODE', selected.relation);
            EXECUTE format('GRANT SELECT ON %s TO %I', selected.relation, reader);
        END IF;

        CONTINUE WHEN is_restricted OR publication.puballtables
            OR EXISTS (SELECT FROM pg_publication_rel WHERE prpubid = publication.oid AND prrelid = selected.oid);

        -- PostgreSQL rejects the updates and deletes of a published table or partition without a usable replica identity.
        IF EXISTS (
            WITH RECURSIVE tree (oid) AS (
                SELECT selected.oid
                UNION ALL
                SELECT inhrelid FROM tree JOIN pg_class p USING (oid) JOIN pg_inherits ON inhparent = p.oid WHERE p.relkind = 'p'
            )
            SELECT FROM tree JOIN pg_class c USING (oid)
            LEFT JOIN pg_index i ON i.indrelid = c.oid AND i.indisvalid AND i.indimmediate
                AND CASE c.relreplident WHEN 'd' THEN i.indisprimary WHEN 'i' THEN i.indisreplident END
            WHERE c.relpersistence = 'p'
                AND (c.relkind = 'r' OR c.relkind = 'p' AND NOT EXISTS (SELECT FROM pg_inherits WHERE inhparent = c.oid))
                AND (c.relreplident <> 'f' AND i.indexrelid IS NULL OR EXISTS (
                    SELECT FROM pg_attribute a
                    WHERE a.attrelid = c.oid AND (c.relreplident = 'f' OR a.attnum = ANY (i.indkey))
                        AND (a.attgenerated = 'v' OR a.attgenerated = 's' AND settings ->> 'pubgencols' = 'n')))
        ) THEN
            RAISE NOTICE 'table % is not published, because it has no usable replica identity', selected.relation;
        ELSE
            EXECUTE format('ALTER PUBLICATION %I ADD TABLE ONLY %s', publication.pubname, selected.relation);
        END IF;
    END LOOP;
END
$levada$;
