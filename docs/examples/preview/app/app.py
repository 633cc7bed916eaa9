import signal
import socket
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Visits(BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path != "/":
            return self.send_error(404)
        with socket.create_connection(("db", 6379), timeout=10) as redis:
            redis.sendall(b"INCR visits\r\n")
            number = int(redis.makefile().readline().removeprefix(":"))
        self.send_response(200)
        self.send_header("Content-Type", "text/plain")
        self.end_headers()
        self.wfile.write(f"visit {number}\n".encode())


signal.signal(signal.SIGTERM, lambda *_: sys.exit())  # a container's first process would ignore the signal
ThreadingHTTPServer(("", 8000), Visits).serve_forever()
