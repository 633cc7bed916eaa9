"""A site that keeps rows in PostgreSQL. /add stores a new one and responds with it, and /rows lists them."""
import http.server
import signal
import subprocess
import sys
import uuid


def query(sql):
    return subprocess.run(["psql", "-qAt", "-h", "db", "-U", "wiki", "-c", sql, "postgres"], capture_output=True, check=True).stdout


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path == "/add":
            body = query(f"INSERT INTO pages VALUES ('{uuid.uuid4()}') RETURNING id")
        else:
            body = query("SELECT id FROM pages")
        self.send_response(200)
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
query("CREATE TABLE IF NOT EXISTS pages (id text)")
http.server.ThreadingHTTPServer(("", 8080), Handler).serve_forever()
