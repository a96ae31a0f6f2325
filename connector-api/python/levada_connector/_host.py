"""The plugin's process: describes its classes, and gives each of the node's objects a thread."""

import contextvars
import io
import logging
import os
import queue
import stat
import sys
import threading
from typing import Any, NoReturn

from . import _changes
from ._channel import Channel, Message
from ._tasks import TASK_COUNT, SinkTask, SourceTask, Task, TransformTask
from .config import keys_of
from .errors import ConfigError
from .plugin import Plugin, Sink, Source, Transform

_PROTOCOL = 1
_HOST = 0
_KINDS = {Source: "source", Sink: "sink", Transform: "transformation"}
_LEVELS = {"error": logging.ERROR, "warn": logging.WARNING, "info": logging.INFO, "debug": logging.DEBUG, "trace": 0}

# The object whose requests this thread serves.
_current = contextvars.ContextVar("object", default=_HOST)


def serve(*classes: type[Source | Sink | Transform]) -> NoReturn:
    """Provides these classes to the node that has started this program, until that node ends it."""
    if not stat.S_ISSOCK(os.fstat(0).st_mode):
        sys.exit("This is a plugin, which Levada starts. Run `levada plugins test` or `levada plugins install .`.")

    # The node logs the output line by line.
    if isinstance(sys.stdout, io.TextIOWrapper):
        sys.stdout.reconfigure(line_buffering=True)

    channel = Channel()
    logging.basicConfig(handlers=[_LogHandler(channel)], format="%(message)s", force=True)
    host = _Host(channel, {plugin.name: plugin for plugin in classes})
    for message in channel.messages():
        host.dispatch(message)

    # Plugin code that hangs must not keep the process alive.
    os._exit(0)


class _LogHandler(logging.Handler):
    def __init__(self, channel: Channel) -> None:
        super().__init__()
        self._channel = channel

    def emit(self, record: logging.LogRecord) -> None:
        level = next(name for name, number in _LEVELS.items() if record.levelno >= number)
        try:
            params = {"level": level, "logger": record.name, "message": self.format(record)}
            self._channel.notify(_current.get(), "log", params)
        except Exception:  # noqa: BLE001 - as in any handler, a bad log call must not fail its caller
            self.handleError(record)


def _set_log_level(name: str) -> None:
    logging.getLogger().setLevel(_LEVELS.get(name, logging.CRITICAL + 1))


class _Host:
    def __init__(self, channel: Channel, classes: dict[str, type[Source | Sink | Transform]]) -> None:
        self.channel = channel
        self._classes = classes
        self._objects: dict[int, tuple[object, queue.SimpleQueue[Message]]] = {}
        self.add(_HOST, self)

    def add(self, number: int, target: object) -> None:
        self._objects[number] = (target, queue.SimpleQueue())
        threading.Thread(target=self._serve, args=[number], daemon=True).start()

    def dispatch(self, message: Message) -> None:
        """Runs on the thread that reads frames, so it neither calls the plugin nor writes."""
        if message.method == "create" and (plugin := self._classes.get(message.params["class"])):
            if issubclass(plugin, Transform):
                self.add(message.object, TransformTask(plugin, self.channel, message.object))
            else:
                self.add(message.object, _Connector(plugin, self))

        target, requests = self._objects.get(message.object) or self._objects[_HOST]
        if message.id is not None:
            requests.put(message)
        elif message.method == "cancel" and isinstance(target, Task):
            target.cancelled.set()
        elif message.method == "log_level":
            _set_log_level(message.params["level"])

    def _serve(self, number: int) -> None:
        _current.set(number)
        target, requests = self._objects[number]

        while True:
            request = requests.get()
            is_last = request.method == "release"
            try:
                self.channel.respond(request, getattr(target, f"on_{request.method}")(request))
            except BaseException as error:  # noqa: BLE001 - every request needs a response, also after sys.exit
                self.channel.fail(request, error)
                is_last = is_last or request.method == "create"

            if is_last and number != _HOST:
                del self._objects[number]
                return

    def on_hello(self, request: Message) -> Any:
        _set_log_level(request.params["log_level"])
        return {"protocol": _PROTOCOL}

    def on_describe(self, request: Message) -> Any:
        return {"classes": [_describe(plugin) for plugin in self._classes.values()]}

    def on_validate(self, request: Message) -> Any:
        try:
            plugin = self._classes[request.params["class"]](request.params["config"])
        except ConfigError:
            # The node has checked each key by its description, and reports these errors itself.
            return {}

        try:
            plugin.validate()
        except ConfigError as error:
            return {"errors": [{"key": error.key, "message": str(error)}]}
        return {}

    def on_create(self, request: Message) -> None:
        raise LookupError(f"the plugin has no class {request.params['class']}; run `levada plugins reload`")


def _has_presets(plugin: type[Plugin]) -> bool:
    """A sink may give the key another meaning."""
    return issubclass(plugin, Sink) and all(key.name != _changes.PRESET.name for key in keys_of(plugin).values())


def _describe(plugin: type[Plugin]) -> dict[str, Any]:
    keys = [*keys_of(plugin).values(), *([_changes.PRESET] if _has_presets(plugin) else [])]
    return {
        "class": plugin.name,
        "kind": next(name for base, name in _KINDS.items() if issubclass(plugin, base)),
        "version": str(plugin.version),
        "config": [key.describe() for key in keys],
    }


class _Connector:
    """Gives each task the connector's whole configuration."""

    def __init__(self, plugin: type[Source | Sink], host: _Host) -> None:
        self._plugin = plugin
        self._host = host
        self._config: dict[str, str] = {}

    def on_start(self, request: Message) -> None:
        self._config = request.params["config"]
        self._plugin(self._config).validate()

    def on_task_configs(self, request: Message) -> Any:
        count = min(request.params["max_tasks"], self._plugin.max_tasks)
        return [{**self._config, TASK_COUNT: str(count)}] * count

    def on_task(self, request: Message) -> None:
        number = request.params["task"]
        if issubclass(self._plugin, Source):
            self._host.add(number, SourceTask(self._plugin, self._host.channel, number))
        else:
            self._host.add(number, SinkTask(self._plugin, self._host.channel, number))

    def on_exactly_once_support(self, request: Message) -> bool:
        return issubclass(self._plugin, Source) and self._plugin.exactly_once

    def on_preset_defaults(self, request: Message) -> Any:
        return _changes.preset_defaults(request.params["config"]) if _has_presets(self._plugin) else {}

    def on_declare(self, request: Message) -> Any:
        try:
            return self._plugin(request.params["config"]).declaration()
        except ConfigError:
            # Validation reports it.
            return {}

    def _no(self, request: Message) -> bool:
        return False

    def _ignore(self, request: Message) -> None:
        pass

    on_alter_offsets = on_can_define_transaction_boundaries = _no
    on_create = on_preview = on_stop = on_release = _ignore
