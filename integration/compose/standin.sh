#!/usr/bin/env bash
# Usage: standin.sh ARCHIVE PROGRAM...
# Writes the files of a stand-in for an official image to a tar archive, so that docs/examples can be tested where
# images cannot be pulled. The programs come from this machine's Debian packages. Exits with 3 if one is missing.
set -euo pipefail
umask 022

root=$(mktemp -d)
trap 'rm -rf "$root"' EXIT

require() {
  for package; do
    [ "$(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null)" = installed ] || {
      echo "standin.sh: install Debian's package $package" >&2
      exit 3
    }
  done
}
copy() { tar -ch --hard-dereference --ignore-failed-read --exclude '*.a' -C / "${@#/}" | tar -x -C "$root"; }
copy_with_libraries() {
  local libraries
  mapfile -t libraries < <(ldd "$@" | grep -o '/[^ :]*' | sort -u)
  copy "$@" "${libraries[@]}"
}
add_user() {
  echo "$1:x:$2:$2::/nonexistent:/bin/sh" >>"$root/etc/passwd"
  echo "$1:x:$2:" >>"$root/etc/group"
}

add_caddy() {
  require caddy
  copy_with_libraries /usr/bin/caddy
}

add_tar() { copy_with_libraries /usr/bin/{tar,find}; }

add_nginx() {
  require nginx openssl
  copy_with_libraries /usr/sbin/nginx /usr/bin/openssl
  copy /usr/lib/ssl/openssl.cnf
  add_user nginx 101
  mkdir -p "$root"/{etc/nginx/conf.d,var/lib/nginx,var/log/nginx}
  echo 'user nginx; error_log stderr; events {} http { include /etc/nginx/conf.d/*.conf; }' >"$root/etc/nginx/nginx.conf"
}

# Like the official image, it starts as root, creates the database once, and runs the server as postgres.
add_postgres() {
  require postgresql
  local homes=(/usr/lib/postgresql/*)
  local home=${homes[-1]}
  copy_with_libraries "$home"/bin/{postgres,initdb,pg_isready} "$home"/lib/{plpgsql,dict_snowball}.so \
    /usr/bin/setpriv /bin/chown
  copy "/usr/share/postgresql/${home##*/}" /usr/share/zoneinfo/UTC
  ln -s "$home"/bin/{postgres,initdb,pg_isready} "$root/usr/bin"
  add_user postgres 999
  mkdir -p "$root"/var/{lib/postgresql/data,run/postgresql}
  cat >"$root/entrypoint.sh" <<'SCRIPT'
set -e
as_postgres='setpriv --reuid postgres --regid postgres --clear-groups'
chown postgres "$PGDATA" /var/run/postgresql
if [ ! -e "$PGDATA/PG_VERSION" ]; then
  echo "$POSTGRES_PASSWORD" >/tmp/password
  $as_postgres initdb --no-sync --locale=C -U "$POSTGRES_USER" --pwfile /tmp/password
  echo "CREATE DATABASE $POSTGRES_USER" | $as_postgres postgres --single postgres
  echo 'host all all all scram-sha-256' >>"$PGDATA/pg_hba.conf"
fi
exec $as_postgres "$@" -h '*'
SCRIPT
}

add_python() {
  require python3
  local library
  library=/usr/lib/$(readlink /usr/bin/python3)
  copy "$library"
  copy_with_libraries /usr/bin/python3 "$library"/lib-dynload/*.so
  rm -f "$root$library/EXTERNALLY-MANAGED"
}

# `pip install` needs no network, because it finds the examples' packages installed.
add_pip() {
  require gunicorn python3-flask python3-pip python3-psycopg2
  local packages=/usr/lib/python3/dist-packages
  copy $packages /usr/bin/{pip,gunicorn} /etc/ssl/certs/ca-certificates.crt
  copy_with_libraries $packages/psycopg2/*.so
  printf 'Metadata-Version: 1.0\nName: psycopg2-binary\nVersion: 2.9\n' >"$root$packages/psycopg2_binary-2.9.egg-info"
}

add_redis() {
  require redis-server
  copy_with_libraries /usr/bin/redis-{server,cli}
  add_user redis 999
}

chmod 755 "$root"
mkdir "$root"/{etc,run}
mkdir -m 1777 "$root/tmp"
add_user root 0
add_user nobody 65534
copy_with_libraries /bin/sh
for program in "${@:2}"; do "add_$program"; done
tar -c -f "$1" -C "$root" .
