"""One small application for the servers of Python: gunicorn and wsgiref run wsgi, uvicorn runs asgi.

Run as a program it is wsgiref's server, which does one thing at a time.
"""
import sys
import time
from urllib.parse import parse_qs


def answer(method, path, query, body):
    if path == "/missing":
        return 404, b"there is no such page\n"
    if path == "/slow":
        time.sleep(int(parse_qs(query)["ms"][0]) / 1000)
    return 200, f"{method} {path} {query} {len(body)} {sum(body)}\n".encode()


def wsgi(environ, start_response):
    length = environ.get("CONTENT_LENGTH")
    whole = -1 if environ.get("wsgi.input_terminated") else 0
    body = environ["wsgi.input"].read(int(length) if length else whole)
    status, text = answer(environ["REQUEST_METHOD"], environ["PATH_INFO"], environ["QUERY_STRING"], body)
    start_response({200: "200 OK", 404: "404 Not Found"}[status], [
        ("Content-Type", "text/plain"), ("Content-Length", str(len(text))),
        ("Set-Cookie", "a=1"), ("Set-Cookie", "b=2")])
    return [text if environ["REQUEST_METHOD"] != "HEAD" else b""]


async def asgi(scope, receive, send):
    if scope["type"] != "http":
        return
    body, more = b"", True
    while more:
        message = await receive()
        body, more = body + message.get("body", b""), message.get("more_body", False)
    status, text = answer(scope["method"], scope["path"], scope["query_string"].decode(), body)
    await send({"type": "http.response.start", "status": status, "headers": [
        (b"content-type", b"text/plain"), (b"content-length", str(len(text)).encode()),
        (b"set-cookie", b"a=1"), (b"set-cookie", b"b=2")]})
    await send({"type": "http.response.body", "body": text if scope["method"] != "HEAD" else b""})


if __name__ == "__main__":
    from wsgiref.simple_server import make_server

    make_server("127.0.0.1", int(sys.argv[1]), wsgi).serve_forever()
