"""Runs a source, sink or transform for the node. A method `on_NAME` serves the request `NAME`."""

import functools
import json
import marshal
import threading
import time
from collections.abc import Generator
from typing import Any, Generic, TypeVar

from . import _changes, errors
from ._channel import Channel, Message
from ._decode import BatchReader
from ._encode import BatchWriter, Inferred, sized, u32
from ._infer import infer
from .plugin import Connector, Plugin, Sink, Source, Transform
from .record import Checkpoint, JsonObject, Record, SinkRecord, Wait

P = TypeVar("P", bound=Plugin)

# The key of a task's configuration that has the number of tasks.
TASK_COUNT = "levada.task.count"

_BATCH_RECORDS = 4096
_BATCH_BYTES = 1 << 20
# How long the records of a slow source wait for more.
_BATCH_SECONDS = 0.1
_COMMIT_INTERVAL_MS = 1000

_CHANGED, _DROPPED, _FAILED = b"\0", b"\2", b"\3"
_STATUSES = {"config": 1, "retriable": 2, "data": 3, "fatal": 4}


class Task(Generic[P]):
    plugin: P

    def __init__(self, kind: type[P], channel: Channel, number: int) -> None:
        self.cancelled = threading.Event()
        self._kind = kind
        self._call = functools.partial(channel.call, number)
        self._inferred: Inferred = {}
        self._has_started = False

    def on_start(self, request: Message) -> Any:
        config = request.params["config"]
        self.plugin = self._kind(config)
        if isinstance(self.plugin, Connector):
            self.plugin.task_index = request.params["task"]
            self.plugin.task_count = int(config.get(TASK_COUNT, 1))

        self._prepare()
        self.plugin.start()
        self._has_started = True
        return {"version": self._kind.version, "commit_interval_ms": _COMMIT_INTERVAL_MS}

    def _prepare(self) -> None:
        """Runs between the plugin's creation and its start."""

    def on_stop(self, request: Message) -> None:
        if self._has_started:
            self._has_started = False
            self.plugin.stop()

    def _ignore(self, request: Message) -> None:
        pass

    on_suspend = on_release = on_open = on_close = on_committed = _ignore


class _Offsets:
    """The offsets that a source has yielded, as copies: it may change its dictionaries before the batch ends."""

    def __init__(self) -> None:
        self.latest: dict[str, bytes] = {}
        self._unsent: set[str] = set()
        self._partition: JsonObject | None = None
        self._key = "{}"

    def key(self, partition: JsonObject | None) -> str:
        if partition != self._partition:
            self._key = json.dumps(partition or {}, sort_keys=True)
            self._partition = partition and json.loads(self._key)
        return self._key

    def put(self, partition: JsonObject | None, offset: object) -> None:
        if not isinstance(offset, dict):
            raise errors.DataError('an offset must be a dictionary, such as {"position": 7}')

        # This copy takes a tenth of the time of JSON, but it accepts only the exact built-in types.
        try:
            copy = marshal.dumps(offset)
        except ValueError:
            copy = marshal.dumps(json.loads(_offset_json(offset)))

        key = self.key(partition)
        self.latest[key] = copy
        self._unsent.add(key)

    def get(self, key: str) -> str:
        return _offset_json(marshal.loads(self.latest[key]))

    def take_unsent(self) -> dict[str, str]:
        unsent = {key: self.get(key) for key in self._unsent}
        self._unsent.clear()
        return unsent


def _offset_json(offset: JsonObject) -> str:
    try:
        return json.dumps(offset, allow_nan=False)
    except (TypeError, ValueError) as error:
        raise errors.DataError(f"an offset is stored as JSON, so convert its values: {error}") from None


class SourceTask(Task[Source]):
    def __init__(self, kind: type[Source], channel: Channel, number: int) -> None:
        super().__init__(kind, channel, number)
        self._events = self._poll_forever()
        self._offsets = _Offsets()
        self._resume_at = 0.0
        self._failure: Exception | None = None
        # The records since the last offset, in this batch and in earlier ones.
        self._uncovered = 0
        # The first batches are small, so that even a short test has several checkpoints to resume from.
        self._batch_records = 1

    def _prepare(self) -> None:
        self.plugin._read_offset = self._read_offset

    def _read_offset(self, partition: JsonObject) -> JsonObject:
        key = self._offsets.key(partition)
        if key not in self._offsets.latest:
            (stored,) = self._call("offsets", {"partitions": [json.loads(key)]})
            self._offsets.latest[key] = marshal.dumps(stored or {})

        # Through JSON, so that it has the same types as after a restart.
        return dict(json.loads(self._offsets.get(key)))

    def _poll_forever(self) -> Generator[object, None, None]:
        while True:
            has_records = False
            for event in self.plugin.poll() or ():
                has_records = has_records or isinstance(event, Record)
                yield event

            # The next poll may block, so the records of this one are sent first.
            yield Wait(0 if has_records else self.plugin.idle_seconds)

    def on_poll(self, request: Message) -> bytes:
        self._raise_failure()

        pause = min(self._resume_at - time.monotonic(), request.params["max_wait_ms"] / 1000)
        if self.cancelled.wait(max(pause, 0)) or time.monotonic() < self._resume_at:
            return b""

        batch = BatchWriter(self._inferred)
        try:
            self._fill(batch)
        except Exception as error:  # noqa: BLE001 - it is raised once the records before it have been sent
            self._failure = error
            if not batch.rows:
                self._raise_failure()
        self._batch_records = min(2 * self._batch_records, _BATCH_RECORDS)

        # All offsets get the place of the last. A transaction may end there, and they cover all records before it.
        return batch.finish_source(self._offsets.take_unsent(), max(0, len(batch.rows) - self._uncovered))

    def _fill(self, batch: BatchWriter) -> None:
        deadline = time.monotonic() + _BATCH_SECONDS
        for event in self._events:
            if isinstance(event, Record):
                batch.add(event)
                self._uncovered += 1
            elif isinstance(event, Wait):
                self._resume_at = time.monotonic() + event.seconds
                return
            elif not isinstance(event, Checkpoint):
                raise TypeError(f"poll must yield a Record, Checkpoint or Wait, and not a {type(event).__name__}")

            if event.offset is not None:
                self._offsets.put(event.source_partition, event.offset)
                self._uncovered = 0
            if len(batch.rows) >= self._batch_records or batch.size >= _BATCH_BYTES or time.monotonic() >= deadline:
                return

    def _raise_failure(self) -> None:
        failure = self._failure
        if failure is None:
            return

        if isinstance(failure, errors.RetriableError):
            # A new poll would repeat the records after the last offset. Only a restart aborts their transaction.
            if self._uncovered and self._kind.exactly_once:
                raise errors.RestartError(failure) from failure
            self._failure = None
            self._events = self._poll_forever()
        raise failure

    def on_committed(self, request: Message) -> None:
        for partition, offset in request.params["offsets"]:
            self.plugin.committed(partition, offset)

    def on_stop(self, request: Message) -> None:
        self._events.close()
        super().on_stop(request)


class SinkTask(Task[Sink]):
    def _prepare(self) -> None:
        self.plugin._report = self._report

    def _report(self, record: SinkRecord, error: Exception) -> None:
        # The node finds the original by its position. The sink may have changed this copy.
        batch = BatchWriter({})
        batch.add_to_sink(_with_fitting_schemas(_as_record(record)), record)
        self._call("report", {"error": errors.to_json(error)}, batch.finish_sink())

    def on_put(self, request: Message) -> None:
        if request.data:
            records = list(BatchReader(request.data).records())
            _changes.convert(records)
            self.plugin.write(records)

    def on_pre_commit(self, request: Message) -> Any:
        self.plugin.flush()
        return request.params["consumed"]


class TransformTask(Task[Transform]):
    on_create = Task.on_start
    on_release = Task.on_stop

    def _prepare(self) -> None:
        self.plugin.validate()

    def on_apply(self, request: Message) -> bytes:
        reader = BatchReader(request.data)
        batch = BatchWriter(self._inferred, reader.header_schemas)
        outcomes = []

        for original in reader.records():
            try:
                outcomes.append(self._apply(original, batch, reader.is_sink_batch))
            except Exception as error:  # noqa: BLE001 - it fails one record, subject to errors.tolerance
                head = errors.to_json(error)
                texts = b"".join(sized(head[name].encode(errors="replace")) for name in ("message", "trace"))
                outcomes.append(_FAILED + u32(_STATUSES[head["kind"]]) + texts)
                # The node retries this record before it sends the later ones again.
                if isinstance(error, errors.RetriableError):
                    break
            if batch.size >= 16 * _BATCH_BYTES:
                break

        changed = batch.finish_sink() if reader.is_sink_batch else batch.finish_source({}, 0)
        return u32(len(outcomes)) + b"".join(outcomes) + changed

    def _apply(self, original: SinkRecord, batch: BatchWriter, is_for_sink: bool) -> bytes:
        record = self.plugin.apply(_as_record(original))
        if record is None:
            return _DROPPED

        if is_for_sink:
            batch.add_to_sink(_with_fitting_schemas(record), original)
        else:
            batch.add(_with_fitting_schemas(record))
        return _CHANGED


def _as_record(record: SinkRecord) -> Record:
    return Record(
        record.topic,
        record.value,
        record.key,
        schema=record.schema,
        key_schema=record.key_schema,
        headers=record.headers,
        timestamp=record.timestamp,
        partition=record.partition if record.partition >= 0 else None,
    )


def _with_fitting_schemas(record: Record) -> Record:
    record.schema = record.schema and infer(record.value, record.schema)
    record.key_schema = record.key_schema and infer(record.key, record.key_schema)
    return record
