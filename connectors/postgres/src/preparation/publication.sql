-- The publication. One that exists keeps its owner, and all options but the one for generated columns.
DO $levada$
DECLARE
    reader CONSTANT name := {{role}};
    publication CONSTANT name := {{publication}};
    version CONSTANT int := current_setting('server_version_num');
    is_new CONSTANT bool := NOT EXISTS (SELECT FROM pg_publication WHERE pubname = publication);
    omits_stored bool;
    is_owned bool;
BEGIN
    IF is_new THEN
        EXECUTE format('CREATE PUBLICATION %I', publication);
    END IF;
    IF is_new AND {{via_root}} AND version >= 130000 THEN
        EXECUTE format('ALTER PUBLICATION %I SET (publish_via_partition_root = true)', publication);
    END IF;

    -- PostgreSQL 18 rejects the updates of a table whose replica identity has an unpublished generated column, and pg_upgrade
    -- publishes none. A publication with another name may have other readers, so it is altered only if updates fail.
    SELECT to_jsonb(p) ->> 'pubgencols' = 'n', pg_has_role(pubowner, 'USAGE') INTO omits_stored, is_owned
    FROM pg_publication p WHERE pubname = publication;
    IF omits_stored AND ({{generated}} AND is_owned AND (is_new OR starts_with(publication, 'levada_')) OR EXISTS (
        SELECT FROM pg_attribute a JOIN pg_class c ON c.oid = a.attrelid
        WHERE a.attgenerated = 's' AND NOT a.attisdropped AND c.relkind = 'r'
            AND (c.relreplident = 'f' OR EXISTS (
                SELECT FROM pg_index i WHERE i.indrelid = c.oid AND a.attnum = ANY (i.indkey)
                    AND CASE c.relreplident WHEN 'd' THEN i.indisprimary WHEN 'i' THEN i.indisreplident END))
            AND ARRAY[c.oid, pg_partition_root(c.oid)::oid] && ARRAY(SELECT relid FROM pg_get_publication_tables(publication::text))
    )) THEN
        EXECUTE format('ALTER PUBLICATION %I SET (publish_generated_columns = stored)', publication);
    END IF;

    -- A role that could have created the publication keeps publishing its own tables.
    IF is_new AND has_database_privilege(reader, current_database(), 'CREATE') AND pg_has_role(reader, 'MEMBER') THEN
        BEGIN
            -- Since PostgreSQL 16, the creator of a role may only administer it, until it grants itself more.
            IF version >= 160000 THEN
                IF NOT (pg_has_role(reader, 'SET') AND pg_has_role(reader, 'USAGE')) THEN
                    EXECUTE format('GRANT %I TO %I WITH SET TRUE, INHERIT TRUE', reader, current_user);
                    RAISE NOTICE 'role % now has the privileges of role %, which owns the publication', current_user, reader;
                END IF;
            END IF;

            -- The rest of the script, and the functions, must still be able to alter it.
            IF pg_has_role(reader, 'USAGE') THEN
                EXECUTE format('ALTER PUBLICATION %I OWNER TO %I', publication, reader);
            END IF;
        EXCEPTION WHEN insufficient_privilege THEN
            RAISE NOTICE 'publication % stays with role %: %', publication, current_user, SQLERRM;
        END;
    END IF;
END
$levada$;

-- A row filter, a column list or EXCEPT is recorded in its comment, so that no table is added to it later.
DO $levada$
{{marking}}
$levada$;
