"""A TCP relay on loopback that delays both directions, like a long link without loss.

Usage: relay.py ROUND-TRIP-MS LISTEN-PORT:TARGET-PORT... It prints a line when it listens, and runs until it is killed.
"""
import contextlib
import queue
import socket
import sys
import threading
import time

PIECE_BYTES = 1 << 20
PIECES_MAX = 4096


def receive(source: socket.socket, delay: float, pieces: "queue.Queue[tuple[float, bytes]]") -> None:
    with contextlib.suppress(OSError):
        while piece := source.recv(PIECE_BYTES):
            pieces.put((time.monotonic() + delay, piece))
    pieces.put((time.monotonic() + delay, b""))


def carry(source: socket.socket, target: socket.socket, delay: float) -> None:
    pieces: "queue.Queue[tuple[float, bytes]]" = queue.Queue(PIECES_MAX)
    threading.Thread(target=receive, args=(source, delay, pieces), daemon=True).start()
    while True:
        due, piece = pieces.get()
        if (left := due - time.monotonic()) > 0:
            time.sleep(left)
        if not piece:
            break
        # The other direction tells the source that the target is gone: after the delay, and behind its last bytes.
        with contextlib.suppress(OSError):
            target.sendall(piece)
    for each in (source, target):
        with contextlib.suppress(OSError):
            each.shutdown(socket.SHUT_RDWR)


def serve(listener: socket.socket, port: int, delay: float) -> None:
    while True:
        client, _ = listener.accept()
        try:
            server = socket.create_connection(("127.0.0.1", port))
        except OSError:
            client.close()
            continue
        for source, target in ((client, server), (server, client)):
            source.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            threading.Thread(target=carry, args=(source, target, delay), daemon=True).start()


def main() -> None:
    delay = float(sys.argv[1]) / 2000
    for pair in sys.argv[2:]:
        listen, target = map(int, pair.split(":"))
        threading.Thread(target=serve, args=(socket.create_server(("127.0.0.1", listen)), target, delay)).start()
    print("listening", flush=True)


if __name__ == "__main__":
    main()
