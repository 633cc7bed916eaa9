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

// newCookieClient returns a client that keeps cookies and sends every request to loopback.
func newCookieClient(t *testing.T) *http.Client {
	t.Helper()
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	return &http.Client{Transport: loopbackTransport, Jar: jar, Timeout: pageTimeout}
}

// fetchBody sends a request and returns the response body. It fails the test on a status of 300 or above.
func fetchBody(t *testing.T, c *http.Client, method, address, body string, headerPairs ...string) string {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, address, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i < len(headerPairs); i += 2 {
		req.Header.Set(headerPairs[i], headerPairs[i+1])
	}
	startedAt := time.Now()
	res, err := c.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	respBody, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	if res.StatusCode >= http.StatusMultipleChoices {
		t.Fatalf("%s %s returned %d after %v: %s", method, address, res.StatusCode, time.Since(startedAt), respBody)
	}
	t.Logf("%s %s: %d after %v", method, address, res.StatusCode, time.Since(startedAt).Round(time.Millisecond))
	return string(respBody)
}

// TestNodeRED deploys a flow that serves HTTP and checks that it still responds after scaling to zero.
func TestNodeRED(t *testing.T) {
	requirePrograms(t, "npm")
	dir := copyExample(t, "node-red")
	runCommand(t, dir, "npm", "install", "--no-audit", "--no-fund", "--prefer-offline")
	app := startExample(t, dir, map[string]int{"nodered": 5})
	c := newCookieClient(t)
	expectContains(t, "the editor", fetchBody(t, c, http.MethodGet, app.urlFor("nodered.localhost", "/"), ""), "Node-RED")
	fetchBody(t, c, http.MethodPost, app.urlFor("nodered.localhost", "/flows"), `[
		{"id": "tab", "type": "tab", "label": "Hello"},
		{"id": "in", "z": "tab", "type": "http in", "url": "/hello", "method": "get", "wires": [["say"]]},
		{"id": "say", "z": "tab", "type": "function", "func": "msg.payload = 'Hello from a flow'; return msg;", "outputs": 1, "wires": [["out"]]},
		{"id": "out", "z": "tab", "type": "http response", "wires": []}]`, "Content-Type", "application/json")
	app.Eventually(30*time.Second, "the flow is deployed", func() error {
		res, err := c.Get(app.urlFor("nodered.localhost", "/hello"))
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
		app.waitUntilAsleep("nodered")
		expectContains(t, "the flow", fetchBody(t, c, http.MethodGet, app.urlFor("nodered.localhost", "/hello"), ""),
			"Hello from a flow")
	}
}

// TestFlask calls the first example of Flask's guide.
func TestFlask(t *testing.T) {
	requirePrograms(t, "gunicorn")
	app := startExample(t, copyExample(t, "python"), map[string]int{"hello": 2})
	for range 2 {
		expectContains(t, "Flask", fetchBody(t, newCookieClient(t), http.MethodGet,
			app.urlFor("localhost", "/function/hello/"), ""), "<p>Hello, World!</p>")
		app.waitUntilAsleep("hello")
	}
}

// TestTomcat checks that a session in Tomcat's example servlet survives scaling to zero.
func TestTomcat(t *testing.T) {
	requirePrograms(t, "java=default-jre-headless")
	if !fileExists("/usr/share/tomcat10/bin/catalina.sh") || !fileExists("/usr/share/tomcat10-examples/examples") {
		t.Skip("not installed: apt-get install --no-install-recommends tomcat10 tomcat10-examples")
	}
	dir := copyExample(t, "java")
	runCommand(t, dir, "./install.sh")
	app := startExample(t, dir, map[string]int{"tomcat": 5})
	c := newCookieClient(t)
	sessionURL := app.urlFor("tomcat.localhost", "/examples/servlets/servlet/SessionExample")
	sessionAttribute := url.Values{"dataname": {"pet"}, "datavalue": {"an otter"}}
	expectContains(t, "the session", fetchBody(t, c, http.MethodGet, sessionURL+"?"+sessionAttribute.Encode(), ""),
		"pet = an otter")
	app.waitUntilAsleep("tomcat")
	expectContains(t, "the session after a sleep", fetchBody(t, c, http.MethodGet, sessionURL, ""), "pet = an otter")
}

// TestMCPServer runs twelve concurrent clients, of both protocol revisions, against two replicas. They stay connected
// and listen for events, while the server goes to sleep twice.
func TestMCPServer(t *testing.T) {
	requirePrograms(t, "npm", "node=nodejs")
	dir := copyExample(t, "mcp")
	runCommand(t, dir, "npm", "install", "--no-audit", "--no-fund", "--prefer-offline", "@modelcontextprotocol/client@2")
	writeFile(t, dir, "clients.mjs", []byte(`
import { setTimeout } from "node:timers/promises";
import { Client, StreamableHTTPClientTransport } from "@modelcontextprotocol/client";
const edge = process.argv[2];
const loggingFetch = async (url, init) => {
  const response = await fetch(url, init);
  console.log(new Headers(init.headers).get("Mcp-Method"), response.status);
  return response;
};
const clients = await Promise.all(Array.from({ length: 12 }, async (_, i) => {
  const client = new Client({ name: "client-" + i, version: "1" }, {
    versionNegotiation: { mode: i % 2 ? "auto" : "legacy" }, listChanged: { tools: { onChanged() {} } },
  });
  await client.connect(new StreamableHTTPClientTransport(new URL(edge + "/function/mcp/mcp"), { fetch: loggingFetch }));
  return client;
}));
for (let n = 0; n < 30; n++) {
  while (n > 0 && n % 10 == 0 && (await (await fetch(edge + "/status-function/mcp")).json()).NumberRequested > 0) {
    await setTimeout(200);
  }
  await Promise.all(clients.map(async (client, i) => {
    const { content } = await client.callTool({ name: "echo", arguments: { message: i + "/" + n } });
    console.log(content[0].text);
  }));
}
await Promise.all(clients.map((client) => client.close()));
`))
	app := startExample(t, dir, map[string]int{"mcp": 5})
	output := runCommand(t, dir, "node", "clients.mjs", app.URL(0))
	expectContains(t, "the clients' output", output, "subscriptions/listen 200")
	for i := range 12 {
		for n := range 30 {
			expectContains(t, "the clients' output", output, fmt.Sprintf("\n%d/%d\n", i, n))
		}
	}
	app.waitUntilAsleep("mcp")
}
