#!/bin/sh
# Starts nginx, with a self-signed certificate unless you have provided one.
set -e
cd /certificates
if [ ! -e fullchain.pem ] && [ ! -e privkey.pem ]; then
  openssl req -x509 -newkey rsa:2048 -nodes -days 825 -keyout privkey.pem -out fullchain.pem \
    -subj /CN=visits.localhost -addext subjectAltName=DNS:visits.localhost
fi
exec nginx -g 'daemon off;'
