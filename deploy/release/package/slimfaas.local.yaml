# The functions of this machine. slimfaas.service runs them:
#
#   systemctl enable --now slimfaas       starts it, now and with the machine; then http://127.0.0.1:30021
#   sudo -u slimfaas slimfaas validate /etc/slimfaas/slimfaas.local.yaml && systemctl restart slimfaas
#                                         after a change of this file
#   slimfaas local status --state /var/lib/slimfaas     as root: shows what runs
schemaVersion: 1
name: slimfaas
cluster:
  nodes: 1
functions:
#  shop:
#    command: [/opt/shop/server]         # it listens on the port in $PORT
#    annotations:
#      SlimFaas/Function: "true"
#      SlimFaas/IdleTimeout: "300"
