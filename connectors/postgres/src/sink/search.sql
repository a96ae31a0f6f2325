#variable_conflict use_column
DECLARE
  -- Each record is an array: the index of its shape, the number of the first record for its row, the number of the first
  -- record from which one statement can write all records up to it, and its values.
  levada_records text[] := current_setting('levada.records')::text[];
  levada_count int := cardinality(levada_records);
  levada_cells text[];
  levada_first int;
  levada_at int;
  levada_failed int;
  levada_is_checking bool;

  levada_run text[];
  -- Records are merged only while none has to be skipped.
  levada_may_merge bool := true;
  levada_is_merging bool := false;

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
          levada_cells := levada_records[levada_failed - 1]::text[];
          IF levada_may_merge AND levada_failed - levada_first > 1 AND levada_cells[3]::int <= levada_first THEN
            levada_run := ARRAY[]::text[];
            FOR levada_next IN levada_first .. levada_failed - 1 LOOP
              levada_run[levada_next - levada_first + 1] := levada_records[levada_next];
            END LOOP;

            levada_is_merging := true;
            {write_run}
            levada_is_merging := false;
          ELSE
            FOR levada_next IN levada_first .. levada_failed - 1 LOOP
              {write}
            END LOOP;
          END IF;

          levada_may_merge := levada_may_merge AND NOT levada_is_held;
          levada_first := levada_failed + 1;
        END;
      END LOOP;
      EXIT;
    EXCEPTION WHEN {row_errors} THEN
      -- A record has failed only the second time, because of a sequence or another session. All others start again.
      IF NOT levada_is_merging THEN
        {note_failure}
      END IF;
      levada_may_merge := false;
      levada_is_merging := false;
    END;
  END LOOP;

  PERFORM set_config('levada.failures', array_to_json(levada_failures)::text, true);
END
