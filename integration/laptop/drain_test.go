package laptop

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// selfCallingApp holds a request for /outer until its WebSocket is closed, which shows that its drain has begun. It
// then calls its own function, and tells whether the same process has responded.
const selfCallingApp = `const http = require('node:http')
let onDrain
http.createServer((req, res) => {
  if (req.url !== '/outer') return res.end('process ' + process.pid)
  console.log('holding a request')
  onDrain = () => http.get(process.env.SLIMFAAS_URL + '/function/' + process.env.SLIMFAAS_FUNCTION + '/', inner =>
    inner.on('data', body => res.end(body == 'process ' + process.pid ? 'same process' : body)))
}).on('upgrade', (req, socket) => {
  socket.once('readable', () => { socket.destroy(); onDrain() }).on('error', () => {})
  socket.write('HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n')
}).listen(process.env.PORT)
`

func TestSupervisorClosesConnectionsAndAdmitsNestedCalls(t *testing.T) {
	requirePrograms(t, "node")
	m := Machine{Command: localCommands(t), Flags: []string{"--watch"}}
	m.Up(t, writeApp(t, "other", map[string]string{"index.html": "keeps the stack running"}))
	for name, stop := range map[string]func(up *Up, dir string){
		"saved": func(_ *Up, dir string) {
			if err := os.WriteFile(filepath.Join(dir, "app.js"), []byte(selfCallingApp+"// saved\n"), 0o600); err != nil {
				t.Fatal(err)
			}
		},
		"removed": func(up *Up, _ string) { stopUpInSharedStack(t, up, syscall.SIGINT) },
	} {
		dir := writeApp(t, name, map[string]string{"app.js": selfCallingApp, "Procfile": "web: node app.js\n"})
		up := m.Up(t, dir)
		up.Get("/", "process")
		openWebSocket(t, up)
		result := make(chan string, 1)
		go func() {
			status, body, err := get(t.Context(), up.URL+"/outer")
			result <- fmt.Sprintf("%d %s %v", status, body, err)
		}()
		up.awaitOutput("holding a request")
		stop(up, dir)
		if got := <-result; got != "200 same process <nil>" {
			t.Errorf("%s: the request in progress got %s\n%s", name, got, up.Output())
		}
	}
}
