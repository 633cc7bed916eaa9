# WordPress and its database, both asleep until somebody visits. See docs/guides/applications.md.
#   docs/examples/wordpress/install.sh
#   cd docs/examples/wordpress && slimfaas up
#   then open http://wp.localhost:30021 or http://localhost:30021/function/blog/
schemaVersion: 1
name: wordpress

functions:
  mariadb:
    command: [./database.sh]
    health: {tcp: true}
    shutdown: {timeoutSeconds: 20}
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/DefaultVisibility: Private
      SlimFaas/IdleTimeout: "60"

  # Served on its own host name.
  wordpress:
    command: [apache2, -d, ., -f, apache.conf, -DFOREGROUND]
    environment: {PORT: "{port}", NAME: wordpress, TABLE_PREFIX: wp_}
    health: {path: /readme.html}
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/DependsOn: mariadb
      SlimFaas/IdleTimeout: "60"
      SlimFaas/Host: wp.localhost

  # Served under a path prefix: WordPress "in a subdirectory".
  blog:
    command: [apache2, -d, ., -f, apache.conf, -DFOREGROUND]
    environment: {PORT: "{port}", NAME: blog, TABLE_PREFIX: blog_}
    health: {path: /readme.html}
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/DependsOn: mariadb
      SlimFaas/IdleTimeout: "60"
      SlimFaas/KeepPrefix: "true"
      SlimFaas/PreserveHost: "true"
