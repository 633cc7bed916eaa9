# Java web applications in Tomcat: each .war or directory in webapps is one. Start SlimFaas first (docs/guides/docker.md).
#   docker compose up -d, then open http://tomcat.localhost:30021/NAME/
# Run SlimFaas with EDGE_CORS_BY_DEFAULT=false, or scripts of other websites can use this application.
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
