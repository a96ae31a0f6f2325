GET STACKED DIAGNOSTICS
  levada_state = RETURNED_SQLSTATE,
  levada_message = MESSAGE_TEXT,
  levada_schema = SCHEMA_NAME,
  levada_table = TABLE_NAME,
  levada_column = COLUMN_NAME,
  levada_datatype = PG_DATATYPE_NAME,
  levada_constraint = CONSTRAINT_NAME;

-- A data exception does not name its column, so each value is tested until the same error occurs.
levada_culprit := NULL;
IF levada_state LIKE '22%' AND NOT levada_is_checking THEN
  BEGIN
    CASE levada_cells[1]::int {probes} END CASE;
  EXCEPTION WHEN OTHERS THEN
    levada_culprit := CASE WHEN SQLSTATE = levada_state THEN levada_probed END;
  END;
END IF;

-- These constraints are checked after a statement, so its other rows may satisfy them.
levada_is_held := levada_is_checking AND {holds_deferred};
IF {holds_joint} AND levada_state IN ('23503', '23505', '23P01') AND NOT levada_is_held THEN
  levada_is_held := EXISTS (
    SELECT FROM pg_catalog.pg_constraint c JOIN pg_catalog.pg_namespace n ON n.oid = c.connamespace
    WHERE c.conname = levada_constraint::name AND n.nspname = levada_schema::name
      AND (c.confrelid = c.conrelid OR c.condeferrable AND c.contype <> 'f'));
END IF;
IF levada_is_held THEN
  levada_held[levada_cells[2]::int] := levada_at;
END IF;

levada_failures[levada_at] := json_build_object(
  'code', levada_state,
  'message', levada_message,
  'schema', NULLIF(levada_schema, ''),
  'table', NULLIF(levada_table, ''),
  'column', NULLIF(levada_column, ''),
  'datatype', NULLIF(levada_datatype, ''),
  'constraint', NULLIF(levada_constraint, ''),
  'culprit', levada_culprit,
  'is_deferred', levada_is_checking,
  'is_held', levada_is_held);
