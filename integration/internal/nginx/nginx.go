// Package nginx runs nginx with a part of a configuration, such as deploy/proxies/nginx.conf.
package nginx

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/slimfaas/slimfaas/integration/internal/proxies"
)

// mainConfig is the configuration file around the directives of a test.
const mainConfig = `daemon off;
%[3]serror_log stderr crit;
pid %[1]s/nginx.pid;
events { worker_connections 256; }
http {
  access_log off;
  client_body_temp_path %[1]s/body;
  proxy_temp_path %[1]s/proxy;
  fastcgi_temp_path %[1]s/fastcgi;
  uwsgi_temp_path %[1]s/uwsgi;
  scgi_temp_path %[1]s/scgi;
%[2]s
}
`

// Start runs nginx until the test ends, with the directives in its http block. Its files go into dir.
func Start(t *testing.T, binary, dir, directives string) {
	t.Helper()
	user := ""
	if os.Getuid() == 0 {
		user = "user root;\n"
	}
	file := filepath.Join(dir, "nginx.conf")
	if err := os.WriteFile(file, fmt.Appendf(nil, mainConfig, dir, directives, user), 0o600); err != nil {
		t.Fatal(err)
	}
	proxies.Start(t, binary, "-c", file, "-p", dir)
}
