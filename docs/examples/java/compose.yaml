# Java web applications in Tomcat: each .war or directory in webapps is one.
# It joins the network of the quick start, so start that first (docs/getting-started/compose.md).
#   docker compose up -d, then open http://tomcat.localhost:30021/NAME/
services:
  tomcat:
    image: tomcat:10.1
    volumes: ["./webapps:/usr/local/tomcat/webapps", "./conf/context.xml:/usr/local/tomcat/conf/context.xml:ro"]
    labels:
      SlimFaas/Function: "true"
      SlimFaas/IdleTimeout: "60"
      SlimFaas/Host: tomcat.localhost
    networks: [slimfaas]

networks:
  slimfaas: {external: true}
