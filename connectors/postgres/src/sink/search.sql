#variable_conflict use_column
DECLARE
  -- Each record is an array: the number of its shape, the number of the first record for its row, and its values.
  levada_records text[] := current_setting('levada.records')::text[];
  levada_count int := cardinality(levada_records);
  levada_cells text[];
  levada_first int;
  levada_at int;
  levada_failed int;
  levada_is_checking bool;

  levada_failures json[] := array_fill(NULL::json, ARRAY[levada_count]);
  -- For each row, the record that its later records wait for.
  levada_held int[] := array_fill(NULL::int, ARRAY[levada_count]);
  levada_is_held bool;
  levada_culprit text;
  levada_probed text;
  levada_state text;
  levada_message text;
  levada_schema text;
  levada_table text;
  levada_column text;
  levada_datatype text;
  levada_constraint text;
BEGIN
  LOOP
    BEGIN
      levada_first := 1;
      WHILE levada_first <= levada_count LOOP
        BEGIN
          FOR levada_next IN levada_first .. levada_count LOOP
            {write}
          END LOOP;
          EXIT;
        EXCEPTION WHEN {row_errors} THEN
          {note_failure}

          -- The error has rolled back the valid records before it. They need no subtransaction of their own now.
          levada_failed := levada_at;
          FOR levada_next IN levada_first .. levada_failed - 1 LOOP
            {write}
          END LOOP;
          levada_first := levada_failed + 1;
        END;
      END LOOP;
      EXIT;
    EXCEPTION WHEN {row_errors} THEN
      -- A record has failed only the second time, because of a sequence or another session. All others start again.
      {note_failure}
    END;
  END LOOP;

  PERFORM set_config('levada.failures', array_to_json(levada_failures)::text, true);
END
