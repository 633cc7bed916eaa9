#!/bin/sh
# Runs PostgreSQL on the given port, with its data in ./db. It is stopped with SIGINT, which disconnects clients; on
# SIGTERM it would wait for them.
here=$(cd "$(dirname "$0")" && pwd)
postgres -D "$here/db" -p "$1" -h 127.0.0.1 -k "$here" &
trap 'kill -INT $!' TERM INT
wait $!
wait $!
