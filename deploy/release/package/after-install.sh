#!/bin/sh
# With DPKG_ROOT the package goes to another machine than this one.
[ -z "${DPKG_ROOT:-}" ] || exit 0

state=/var/lib/slimfaas
# Earlier releases ran as a dynamic user, whose state systemd kept here, behind a symbolic link.
private=/var/lib/private/slimfaas

systemd_runs() { [ -d /run/systemd/system ]; }
has_user() { getent -s files passwd slimfaas >/dev/null; }
state_is_private() { [ -d $private ] && { [ -L $state ] || [ ! -e $state ]; }; }

# former_uid prints the ID of the dynamic user, or "-". With the same ID, the permanent user still owns what the
# applications have written outside the state directory.
former_uid() {
  for uid in "$(systemctl show --property UID --value slimfaas.service)" "$(stat -c %u $private)"; do
    if [ "$uid" -ge 61184 ] && [ "$uid" -le 65519 ]; then
      echo "$uid"
      return
    fi
  done
  echo -
} 2>/dev/null

move_state() {
  mkdir -p /etc/systemd/system/slimfaas.service.d
  cat >/etc/systemd/system/slimfaas.service.d/former-state-path.conf <<END
# An upgrade has moved the state to $state. Applications may have recorded its former path, as a Python
# venv does, so they still find it there. If none has, you can delete this file.
[Service]
TemporaryFileSystem=/var/lib/private:ro
BindPaths=-$state:$private
END
  rm -f $state
  if ! mv -T $private $state; then
    ln -s private/slimfaas $state
    echo "slimfaas: replace the link $state with what is in $private, and install the package again" >&2
    return 1
  fi
}

# A mount point cannot be moved. Say so before the service is stopped.
if state_is_private && mountpoint -q $private; then
  echo "slimfaas: $private is a mount point, so the upgrade is not finished. Stop the service, remove the link" \
    "$state, mount the volume at $state, install the package again, and start the service." >&2
  exit 1
fi

# A service that runs goes on with the new program; one that was never started stays so.
action=try-restart
if ! has_user || state_is_private; then
  uid=$(former_uid)
  if systemd_runs; then
    case $(systemctl is-active slimfaas.service) in active | activating) action=start ;; esac
    systemctl stop slimfaas.service 2>/dev/null # this also releases the dynamic user
  fi
  if command -v systemd-sysusers >/dev/null; then
    systemd-sysusers --inline "u slimfaas $uid SlimFaas $state" || exit
  fi
  if state_is_private; then
    move_state || exit
  fi
fi
if systemd_runs; then
  systemctl daemon-reload || true
  systemctl $action slimfaas.service || true
fi
