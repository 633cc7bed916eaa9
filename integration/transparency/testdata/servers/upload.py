def application(environ, start_response):
    """Responds with the size of the request body."""
    size = len(environ["wsgi.input"].read())
    start_response("200 OK", [("Access-Control-Allow-Origin", "*")])
    return [str(size).encode()]
