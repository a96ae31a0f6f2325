"""The classes that a plugin extends. Each task has its own instance, whose calls all come from one thread."""

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from typing import ClassVar

from .config import keys_of
from .record import Events, JsonObject, Record, SinkRecord


class Plugin(ABC):
    # The value of `connector.class` or `transforms.ALIAS.type`. The default is the name of the Python class.
    name: ClassVar[str] = ""
    version: ClassVar[str] = "0.1.0"

    def __init_subclass__(cls) -> None:
        cls.name = vars(cls).get("name", cls.__name__)

        own_bases = [base for base in cls.__mro__ if base.__module__ == __name__]
        for attribute in keys_of(cls):
            if any(hasattr(base, attribute) for base in own_bases):
                raise TypeError(f"the attribute {attribute} is reserved; rename it, and pass name= to its Key")

    def __init__(self, config: Mapping[str, str]) -> None:
        """Reads the keys. Validation creates instances too, so acquire resources in `start`."""
        for attribute, key in keys_of(type(self)).items():
            setattr(self, attribute, key.read(config))

    def validate(self) -> None:
        """Raises `ConfigError` to reject a configuration whose keys are each valid."""

    def start(self) -> None:
        """Called before the first record."""

    def stop(self) -> None:
        """Called last if `start` has succeeded, also after a failure."""


class Connector(Plugin):
    # The connector runs this many tasks, or `tasks.max` if that is less.
    max_tasks: ClassVar[int] = 1
    # Several tasks of a source divide its input by these.
    task_index: int = 0
    task_count: int = 1

    def declaration(self) -> JsonObject:
        """What the connector does with its configuration, such as `{"upsert_key": ["id"]}`.

        The members are the fields of `Declaration` in the crate levada-connector-api.
        """
        return {}


class Source(Connector):
    # Set it if a resume from any offset yields exactly the records after that offset.
    exactly_once: ClassVar[bool] = False
    # The pause after a `poll` that has yielded no record.
    idle_seconds: float = 1.0

    _read_offset: Callable[[JsonObject], JsonObject] | None = None

    @abstractmethod
    def poll(self) -> Events:
        """Yields the records after `self.offset()`. It is called again when it ends, and may also never end.

        Records are sent in batches, so yield `Wait()` before a call that blocks for long.
        """

    def offset(self, source_partition: JsonObject | None = None) -> JsonObject:
        """The offset that this task has last yielded, or else the committed one. At first it is empty."""
        return self._read_offset(source_partition or {}) if self._read_offset else {}

    def committed(self, source_partition: JsonObject, offset: JsonObject) -> None:
        """Called once the records before `offset` are durable, so that the input may discard them."""


class Sink(Connector):
    _report: Callable[[SinkRecord, Exception], None] | None = None

    @abstractmethod
    def write(self, records: list[SinkRecord]) -> None:
        """Writes or buffers records. After a crash, those since the last commit come again."""

    def flush(self) -> None:
        """Makes all records durable. Their offsets are committed when it returns."""

    def reject(self, record: SinkRecord, error: Exception) -> None:
        """Passes a record to the dead letter queue. Raises unless the connector has `errors.tolerance=all`."""
        if self._report is None:
            raise error
        self._report(record, error)


class Transform(Plugin):
    def __init_subclass__(cls) -> None:
        super().__init_subclass__()
        if any(key.is_path for key in keys_of(cls).values()):
            raise TypeError("the node checks no Path of a transform; keep the file in the plugin's directory")

    @abstractmethod
    def apply(self, record: Record) -> Record | None:
        """Returns the record, which it may change, or `None` to drop it. Its schemas follow the changes."""
