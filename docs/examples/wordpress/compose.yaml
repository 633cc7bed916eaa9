# WordPress and its database in containers.
# It joins the network of the quick start, so start that first (docs/getting-started/compose.md).
#   docker compose up -d, then open http://wp.localhost:30021
services:
  mariadb:
    image: mariadb:11
    environment: {MARIADB_DATABASE: wordpress, MARIADB_USER: wordpress, MARIADB_PASSWORD: change-me, MARIADB_RANDOM_ROOT_PASSWORD: "yes"}
    healthcheck: {test: [CMD, healthcheck.sh, --connect, --innodb_initialized], interval: 2s}
    volumes: ["db:/var/lib/mysql"]
    labels:
      SlimFaas/Function: "true"
      SlimFaas/DefaultVisibility: Private
      SlimFaas/IdleTimeout: "60"

  wordpress:
    image: wordpress:6-apache
    environment: {WORDPRESS_DB_HOST: mariadb, WORDPRESS_DB_NAME: wordpress, WORDPRESS_DB_USER: wordpress, WORDPRESS_DB_PASSWORD: change-me}
    volumes: ["site:/var/www/html"]
    labels:
      SlimFaas/Function: "true"
      SlimFaas/Host: wp.localhost
      SlimFaas/DependsOn: mariadb
      SlimFaas/IdleTimeout: "60"
    networks: [default, slimfaas]

volumes: {db: {}, site: {}}
networks:
  slimfaas: {external: true}
