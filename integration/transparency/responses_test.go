package transparency

import (
	"io"
	"strconv"
	"strings"
	"testing"
)

const python = "/usr/bin/python3"

// commonServers are the servers whose direct responses are compared with those through SlimFaas.
var commonServers = []realServer{
	{
		name: "gunicorn", versionCommand: "gunicorn --version", debianPackage: "gunicorn",
		command: `gunicorn, --bind, "127.0.0.1:{port}", --worker-class, gthread, --threads, "4", "app:wsgi"`,
	},
	{
		name: "uvicorn", versionCommand: python + " -m uvicorn --version", debianPackage: "uvicorn",
		command: python + `, -m, uvicorn, --port, "{port}", --log-level, warning, "app:asgi"`,
	},
	{
		name: "wsgiref", versionCommand: python + " --version", debianPackage: "python3",
		command: python + `, app.py, "{port}"`,
	},
	{name: "node", versionCommand: "node --version", debianPackage: "nodejs", command: `node, server.js, "{port}"`},
	{
		name: "php", versionCommand: "php --version", debianPackage: "php-cli",
		command: `php, -S, "127.0.0.1:{port}", router.php`,
	},
	{name: "java", versionCommand: "java --version", debianPackage: "default-jdk-headless",
		command: `java, -XX:TieredStopAtLevel=1, Server.java, "{port}"`},
}

// comparedRequests are sent to every server.
var comparedRequests = []struct {
	method, target, body string
	chunked              bool
}{
	{method: "GET", target: "/"},
	{method: "GET", target: "/a%20b/c?d=e%2Ff&g=%C3%A9"},
	{method: "GET", target: "/missing"},
	{method: "HEAD", target: "/head"},
	{method: "DELETE", target: "/item/1"},
	{method: "POST", target: "/form", body: "a=1&b=2"},
	{method: "POST", target: "/upload", body: strings.Repeat("0123456789", 30_000)},
	{method: "PUT", target: "/stream", body: strings.Repeat("x", 100_000), chunked: true},
	{method: "POST", target: "/empty"},
}

// testResponsesUnchanged checks that SlimFaas preserves the status, body and header fields of a server's
// responses.
func testResponsesUnchanged(t *testing.T, s serverStack, function string) {
	// endpoints[0] is the server itself, and the others are reference proxies.
	endpoints := referenceEndpoints(t, s.wakeReplica(t, function))
	for _, request := range comparedRequests {
		sendTo := func(target namedURL) response {
			var body io.Reader
			if request.body != "" {
				body = strings.NewReader(request.body)
			}
			if request.chunked {
				body = io.MultiReader(body) // hides the length, which forces chunked encoding
			}
			got, err := doRequest(t, request.method, target.url+request.target, body)
			if err != nil {
				got.body = "no response: " + err.Error()
			}
			return got
		}
		want := sendTo(endpoints[0])
		differences := func(target namedURL) []string {
			return scenario{setting: ordinary}.forbiddenDifferences(want.observation(), sendTo(target).observation())
		}
		found := differences(namedURL{viaSlimFaas, s.functionURL(function)})
		if len(found) == 0 || want.status == 0 { // a server that ignores the body may close before the response is read
			continue
		}
		t.Errorf("%s %s differs through SlimFaas: %q", request.method, request.target, found)
		for _, target := range endpoints[1:] {
			t.Logf("differences of %s %s %s: %q", request.method, request.target, target.name, differences(target))
		}
	}
}

// observation returns what the client saw. Date is left out, because two requests may fall into different seconds.
func (r response) observation() observation {
	seen := observation{outcomesKey: strconv.Itoa(r.status), "response body": r.body}
	seen.addFields("response field", fieldLines(r.header), false)
	delete(seen, "response field date")
	return seen
}

func truncate(text string) string { return text[:min(len(text), 200)] }
