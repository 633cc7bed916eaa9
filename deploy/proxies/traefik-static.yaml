# Traefik's static configuration for SlimFaas. The routes are in traefik.yaml.
# Set forwardedHeaders.trustedIPs only if another proxy is in front of Traefik, and list only that proxy.
entryPoints:
  web:
    address: ":80"
    http:
      # Pass paths on unchanged; the edge checks // and .. itself. If other routers on this entry point have path rules,
      # give SlimFaas a separate entry point.
      sanitizePath: false
    transport:
      respondingTimeouts:
        # By default, Traefik aborts an upload that takes longer than 60s.
        readTimeout: 0
providers:
  file:
    filename: /etc/traefik/slimfaas.yaml # traefik.yaml
