package levada.host.sink;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import levada.host.stage.Chain;
import levada.host.stage.Outcome;
import org.apache.kafka.connect.sink.SinkRecord;

/** The batch of a {@code put}. It outlives a retriable failure, so that no record is transformed or reported twice. */
final class Delivery {
    private final byte[] data;
    private final List<SinkRecord> inputs;
    private final Chain.Run run;
    private List<SinkRecord> records;

    Delivery(byte[] data, List<SinkRecord> inputs, Chain chain) {
        this.data = data;
        this.inputs = inputs;
        run = chain.begin(inputs);
        records = chain.isEmpty() ? inputs.stream().<SinkRecord>map(input -> new StagedRecord(input, input)).toList() : null;
    }

    boolean isOf(byte[] other) {
        return Arrays.equals(data, other);
    }

    /** The records for the task, in a list that it may change. Those that a stage rejects go to {@code reporter}. */
    List<SinkRecord> records(Reporter reporter) {
        if (records == null) {
            List<Outcome> outcomes = run.finish();
            records = new ArrayList<>(inputs.size());
            for (int i = 0; i < inputs.size(); i++) {
                Outcome outcome = outcomes.get(i);
                if (outcome.rejection() != null) {
                    reporter.reject(inputs.get(i), outcome.rejection());
                } else if (outcome.record() != null) {
                    records.add(new StagedRecord(inputs.get(i), outcome.record()));
                }
            }
        }
        return new ArrayList<>(records);
    }
}
