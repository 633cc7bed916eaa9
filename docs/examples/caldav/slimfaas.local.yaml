# Calendars and address books with Radicale. docs/guides/applications.md says why each line is here.
#   apt-get install radicale gunicorn    (or: pip install radicale gunicorn)
#   make run MANIFEST=docs/examples/caldav/slimfaas.local.yaml STATE=.slimfaas/caldav
#   then open http://calendar.localhost:30021 or http://localhost:30021/function/calendars/
schemaVersion: 1
name: caldav

functions:
  # Under a name of its own.
  calendar:
    command: [radicale, --config, radicale.conf, "--hosts=127.0.0.1:{port}"]
    health: {path: /.web/}
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: "60"
      SlimFaas/Host: calendar.localhost

  # Under a path of the site. The addresses in CalDAV's answers start with SCRIPT_NAME, so the paths that come must, too.
  calendars:
    command: [gunicorn, --bind, "127.0.0.1:{port}", --threads, "4", radicale]
    environment: {RADICALE_CONFIG: radicale.conf, SCRIPT_NAME: /function/calendars}
    health: {path: /function/calendars/.web/}
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/TimeoutSecondBeforeSetReplicasMin: "60"
      SlimFaas/KeepPrefix: "true"
      SlimFaas/PreserveHost: "true"
