"""Answers each line, on TCP and UDP, with its task's id and the client's address.

An HTTP request gets 200, or 503 while the file in the variable SICK names this task or `all`.
"""

import os
import pathlib
import socketserver
import threading

TASK: str = os.environ["MESOS_TASK_ID"]
ADDRESS: tuple[str, int] = ("", int(os.environ["PORT0"]))


def is_sick() -> bool:
    path = pathlib.Path(os.environ["SICK"])
    return path.exists() and path.read_text() in (TASK, "all")


class Stream(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        for line in self.rfile:
            if line.startswith(b"GET "):
                while self.rfile.readline().strip():
                    pass
                self.wfile.write(b"HTTP/1.0 %d -\r\n\r\n" % (503 if is_sick() else 200))
                return
            self.wfile.write(f"{TASK} {self.client_address[0]}\n".encode())


class Datagram(socketserver.DatagramRequestHandler):
    def handle(self) -> None:
        self.wfile.write(f"{TASK} {self.client_address[0]}\n".encode())


threading.Thread(target=socketserver.UDPServer(ADDRESS, Datagram).serve_forever, daemon=True).start()
# An earlier task may have had the port.
socketserver.ThreadingTCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer.request_queue_size = 128
socketserver.ThreadingTCPServer(ADDRESS, Stream).serve_forever()
