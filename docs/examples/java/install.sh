#!/bin/sh
# Sets up Tomcat's directories with its example applications. Debian: apt-get install tomcat10 tomcat10-examples
# Elsewhere, unpack Tomcat and pass its directory: CATALINA_HOME=~/Downloads/apache-tomcat-10.1.34 ./install.sh
set -eu
cd "$(dirname "$0")"
home=${CATALINA_HOME:-/usr/share/tomcat10}
mkdir -p logs temp webapps
for folder in "$home/webapps" /usr/share/tomcat10-examples; do
  if [ -d "$folder/examples" ]; then cp -RL "$folder/examples" webapps/; fi
done
for conf in "$home/conf" /etc/tomcat10; do
  if [ -f "$conf/web.xml" ]; then cp "$conf/web.xml" conf/; fi
done
