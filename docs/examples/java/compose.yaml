# Java web applications in Tomcat: each .war or directory in webapps is one.
# It joins the network of the quick start, so start that first (docs/getting-started/compose.md).
#   docker compose up -d, then open http://tomcat.localhost:30021/NAME/
# Anyone who reaches port 30021 can use this application, so publish that port as 127.0.0.1:30021:5000.
# Keep EDGE_CORS_BY_DEFAULT=false, or scripts of other websites can use it too.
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
