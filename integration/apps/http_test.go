package apps

import (
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"strings"
	"testing"
	"time"
)

// client keeps cookies and finds every name on this machine.
func client(t *testing.T) *http.Client {
	t.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	return &http.Client{Transport: toLoopback, Jar: jar, Timeout: patience}
}

// says sends a request and returns the answer's body. Anything but a status below 300 ends the test.
func says(t *testing.T, c *http.Client, method, address, body string, header ...string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, address, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	began := time.Now()
	res, err := c.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	answer, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	if res.StatusCode >= http.StatusMultipleChoices {
		t.Fatalf("%s %s answered %d after %v: %s", method, address, res.StatusCode, time.Since(began), answer)
	}
	t.Logf("%s %s: %d after %v", method, address, res.StatusCode, time.Since(began).Round(time.Millisecond))
	return string(answer)
}

// TestNodeRED makes a flow that answers HTTP calls, and calls it awake and asleep.
func TestNodeRED(t *testing.T) {
	need(t, "npm")
	dir := example(t, "node-red")
	run(t, dir, "npm", "install", "--no-audit", "--no-fund", "--prefer-offline")
	a := start(t, dir, map[string]int{"nodered": 5})
	c := client(t)
	contains(t, "the editor", says(t, c, http.MethodGet, a.at("nodered.localhost", "/"), ""), "Node-RED")
	says(t, c, http.MethodPost, a.at("nodered.localhost", "/flows"), `[
		{"id": "tab", "type": "tab", "label": "Hello"},
		{"id": "in", "z": "tab", "type": "http in", "url": "/hello", "method": "get", "wires": [["say"]]},
		{"id": "say", "z": "tab", "type": "function", "func": "msg.payload = 'Hello from a flow'; return msg;", "outputs": 1, "wires": [["out"]]},
		{"id": "out", "z": "tab", "type": "http response", "wires": []}]`, "Content-Type", "application/json")
	a.Eventually(30*time.Second, "the flow is deployed", func() error {
		res, err := c.Get(a.at("nodered.localhost", "/hello"))
		if err != nil {
			return err
		}
		_ = res.Body.Close()
		if res.StatusCode != http.StatusOK {
			return fmt.Errorf("status %d", res.StatusCode)
		}
		return nil
	})
	for range 3 {
		a.asleep("nodered")
		contains(t, "the flow", says(t, c, http.MethodGet, a.at("nodered.localhost", "/hello"), ""), "Hello from a flow")
	}
}

// TestFlask calls the first example of Flask's guide.
func TestFlask(t *testing.T) {
	need(t, "gunicorn")
	a := start(t, example(t, "python"), map[string]int{"hello": 2})
	for range 2 {
		contains(t, "Flask", says(t, client(t), http.MethodGet, a.at("localhost", "/function/hello/"), ""), "<p>Hello, World!</p>")
		a.asleep("hello")
	}
}

// TestTomcat keeps something in a session of Tomcat's own example. The session outlives a sleep.
func TestTomcat(t *testing.T) {
	need(t, "java=default-jre-headless")
	if !exists("/usr/share/tomcat10/bin/catalina.sh") || !exists("/usr/share/tomcat10-examples/examples") {
		t.Skip("not installed: apt-get install --no-install-recommends tomcat10 tomcat10-examples")
	}
	dir := example(t, "java")
	run(t, dir, "./install.sh")
	a := start(t, dir, map[string]int{"tomcat": 5})
	c := client(t)
	session := a.at("tomcat.localhost", "/examples/servlets/servlet/SessionExample")
	otter := url.Values{"dataname": {"pet"}, "datavalue": {"an otter"}}
	contains(t, "the session", says(t, c, http.MethodGet, session+"?"+otter.Encode(), ""), "pet = an otter")
	a.asleep("tomcat")
	contains(t, "the session after a sleep", says(t, c, http.MethodGet, session, ""), "pet = an otter")
}

// TestAnMCPServer runs twelve clients at once against two replicas. Each has a session, which one of the replicas knows.
func TestAnMCPServer(t *testing.T) {
	need(t, "npm", "node=nodejs")
	needName(t)
	dir := example(t, "mcp")
	run(t, dir, "npm", "install", "--no-audit", "--no-fund", "--prefer-offline")
	write(t, dir, "clients.mjs", []byte(`
import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StreamableHTTPClientTransport } from "@modelcontextprotocol/sdk/client/streamableHttp.js";
await Promise.all(Array.from({ length: 12 }, async (_, i) => {
  const client = new Client({ name: "client-" + i, version: "1" });
  await client.connect(new StreamableHTTPClientTransport(new URL(process.argv[2])));
  for (let n = 0; n < 10; n++) {
    const { content } = await client.callTool({ name: "echo", arguments: { message: i + "/" + n } });
    console.log(content[0].text);
  }
  await client.close();
}));
`))
	a := start(t, dir, map[string]int{"mcp": 5})
	for range 2 {
		said := run(t, dir, "node", "clients.mjs", a.at("mcp.localhost", "/mcp"))
		for i := range 12 {
			for n := range 10 {
				contains(t, "what the clients heard", said, fmt.Sprintf("%d/%d\n", i, n))
			}
		}
		a.asleep("mcp")
	}
}
