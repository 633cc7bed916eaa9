# Java web applications in Tomcat: each .war or directory in webapps is one.
#   apt-get install tomcat10 tomcat10-examples
#   docs/examples/java/install.sh
#   cd docs/examples/java && slimfaas up
#   then open http://tomcat.localhost:30021/examples/
schemaVersion: 1
name: java

functions:
  tomcat:
    command: [/usr/share/tomcat10/bin/catalina.sh, run] # adjust the path if you unpacked Tomcat yourself
    environment: {CATALINA_BASE: ., CATALINA_OPTS: "-Dport={port}"}
    health: {tcp: true} # Tomcat opens its port once its applications are deployed
    shutdown: {timeoutSeconds: 30}
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/ReplicasMin: "0"
      SlimFaas/IdleTimeout: "60"
      SlimFaas/Host: tomcat.localhost
