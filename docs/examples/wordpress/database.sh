#!/bin/sh
# Runs MariaDB with its data in ./db. WordPress connects through a Unix socket; the port only signals readiness.
here=$(cd "$(dirname "$0")" && pwd)
exec mariadbd --no-defaults --user="$(id -un)" --datadir="$here/db" --socket="$here/db.sock" --pid-file="$here/db.pid" \
  --bind-address=127.0.0.1 --port="$PORT" --init-file="$here/init.sql"
