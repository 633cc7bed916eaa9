# Calendars and address books with Radicale. See docs/guides/applications.md.
#   apt-get install radicale gunicorn    (or: pip install radicale gunicorn)
#   cd docs/examples/caldav && slimfaas up
#   then open http://calendar.localhost:30021 or http://localhost:30021/function/calendars/
schemaVersion: 1
name: caldav

functions:
  # Served on its own host name.
  calendar:
    command: [radicale, --config, radicale.conf, "--hosts=127.0.0.1:{port}"]
    health: {path: /.web/}
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/IdleTimeout: "60"
      SlimFaas/Host: calendar.localhost

  # Served under a path prefix. URLs in CalDAV responses start with SCRIPT_NAME, so request paths must too.
  calendars:
    command: [gunicorn, --bind, "127.0.0.1:{port}", --threads, "4", radicale]
    environment: {RADICALE_CONFIG: radicale.conf, SCRIPT_NAME: /function/calendars}
    health: {path: /function/calendars/.web/}
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/IdleTimeout: "60"
      SlimFaas/KeepPrefix: "true"
      SlimFaas/PreserveHost: "true"
