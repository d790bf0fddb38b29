"""A RESP connection that does little work for large replies, so that the servers have the cores."""
import re
import select
import socket
from collections.abc import Sequence
from typing import Any

Word = bytes | str | int
SECONDS_MAX = 30
SHORT_REPLY_BYTES = 4096
END = b"<end of the replies>"
ERROR = re.compile(rb"\r\n-([A-Z]{3,} [^\r]*)")


class Refused(Exception):
    """The server answered with an error, or did not answer."""


def encode(*words: Word) -> bytes:
    texts = [word if isinstance(word, bytes) else str(word).encode() for word in words]
    return b"*%d\r\n" % len(texts) + b"".join(b"$%d\r\n%s\r\n" % (len(text), text) for text in texts)


def parse(data: bytes, at: int = 0) -> tuple[Any, int]:
    """Returns the reply at this place, and its end. Raises ValueError if the reply is not whole."""
    end = data.index(b"\r\n", at)
    kind, line, at = data[at:at + 1], data[at + 1:end], end + 2
    if kind == b"-":
        return Refused(line.decode(errors="replace")), at
    if kind == b"+":
        return line, at
    number = int(line)
    if kind == b":" or number < 0:
        return (number if kind == b":" else None), at
    if kind == b"$":
        return data[at:at + number], data.index(b"\r\n", at + number) + 2
    items = []
    for _ in range(number):
        item, at = parse(data, at)
        items.append(item)
    return items, at


def has_replies(data: bytes, count: int) -> bool:
    try:
        at = 0
        for _ in range(count):
            at = parse(data, at)[1]
    except ValueError:
        return False
    return True


class Connection:
    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port), timeout=SECONDS_MAX)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.received = 0  # bytes
        self.errors: list[str] = []  # the first few that ask() and pipeline() have met
        self.tail = b""

    def receive(self) -> bytes:
        try:
            data = self.socket.recv(1 << 20)
        except OSError as error:
            raise Refused(f"no answer: {error}") from error
        if not data:
            raise Refused("the server closed the connection")
        self.received += len(data)
        return data

    def send(self, data: bytes | memoryview, at_once: bool = False) -> int:
        """Returns the number of bytes that have left: all, unless `at_once`."""
        try:
            if at_once:
                return self.socket.send(data)
            self.socket.sendall(data)
        except OSError as error:
            raise Refused(f"no connection: {error}") from error
        return len(data)

    def call(self, *words: Word) -> Any:
        self.send(encode(*words))
        data = self.receive()
        while not has_replies(data, 1):
            data += self.receive()
        reply = parse(data)[0]
        if isinstance(reply, Refused):
            raise reply
        return reply

    def skim(self) -> bytes:
        data = self.receive()
        if len(self.errors) < 5 and (error := ERROR.search((self.tail[-2:] or b"\r\n") + data)):
            self.errors.append(error[1].decode(errors="replace"))
        self.tail = (self.tail + data[-50:])[-50:]
        return data

    def ask(self, commands: Sequence[bytes]) -> None:
        """Sends encoded commands together, and drops their replies."""
        self.send(b"".join(commands))
        data = b""
        while len(data) < SHORT_REPLY_BYTES:
            data += self.skim()
            if len(data) < SHORT_REPLY_BYTES and has_replies(data, len(commands)):
                return
        self.pipeline([])

    def pipeline(self, commands: Sequence[bytes]) -> None:
        """The same for any number of commands: reads while it sends, and knows the end by an ECHO."""
        left = memoryview(b"".join([*commands, encode("ECHO", END)]))
        while left or not self.tail.endswith(END + b"\r\n"):
            readable, writable, _ = select.select([self.socket], [self.socket] if left else [], [], SECONDS_MAX)
            if not readable and not writable:
                raise Refused(f"no answer within {SECONDS_MAX} s")
            if writable:
                left = left[self.send(left, at_once=True):]
            if readable:
                self.skim()
        self.tail = b""

    def raise_errors(self) -> None:
        errors, self.errors = self.errors, []
        if errors:
            raise Refused(errors[0])
