#!/bin/sh
# dpkg says "purge" and rpm 0 when the configuration goes too. after-install.sh may have written this file.
if [ "$1" = purge ] || [ "$1" = 0 ]; then
  rm -f "${DPKG_ROOT:-}/etc/systemd/system/slimfaas.service.d/former-state-path.conf"
fi
if [ -z "${DPKG_ROOT:-}" ] && [ -d /run/systemd/system ]; then
  systemctl daemon-reload || true
fi
