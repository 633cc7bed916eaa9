"""Python's own server, which does one thing at a time.

/slow takes 50 ms, and /seen lists the targets of all other requests as they came.
"""
import json
import sys
import time
from http.server import BaseHTTPRequestHandler, HTTPServer

seen = []


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length") or 0))
        target = self.raw_requestline.split(b" ")[1].decode("latin-1")
        if target == "/slow":
            time.sleep(0.05)
        elif target not in ("/seen", "/health"):
            seen.append(target)
        text = json.dumps(seen).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text)

    do_POST = do_GET

    def log_message(self, *_):
        pass


HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
