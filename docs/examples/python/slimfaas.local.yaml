# The first example of Flask's guide.
#   apt-get install gunicorn python3-flask, or pip install gunicorn flask
#   cd docs/examples/python && slimfaas up
#   then curl http://localhost:30021/function/hello/
schemaVersion: 1
name: python

functions:
  hello:
    command: [gunicorn, --bind, "127.0.0.1:{port}", "app:app"]
    health: {path: /}
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/IdleTimeout: "60"
