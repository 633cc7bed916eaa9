# Python's own server does one thing at a time. Each request takes so many milliseconds as its query says.
import os
import time
from http.server import BaseHTTPRequestHandler, HTTPServer


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length") or 0))
        time.sleep(int(self.path.partition("?")[2] or 0) / 1000)
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"done")

    do_POST = do_GET

    def log_message(self, *args):
        pass


HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
