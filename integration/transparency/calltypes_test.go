package transparency

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// trustedProxy is the loopback address from which the edge trusts X-Forwarded-* fields
// (EDGE_TRUSTED_PROXIES).
const trustedProxy = "127.0.0.3"

// ambiguousRequests are requests that HTTP implementations tend to treat differently. target is appended to the
// route of the function or event, and fields holds additional header fields.
var ambiguousRequests = []struct{ target, fields, body string }{
	// Paths and queries.
	{"", "", ""},
	{"/", "", ""},
	{"//", "", ""},
	{"//a//b//", "", ""},
	{"//other.example/x", "", ""},
	{"/a%2Fb", "", ""},
	{"/a%2fb%2F", "", ""},
	{"/%2F%2F", "", ""},
	{"/a/../b", "", ""},
	{"/a/./b/..", "", ""},
	{"/%2e%2e/b", "", ""},
	{"/a;b=c;d", "", ""},
	{"/a|b\"{}^`", "", ""},
	{"/%41%e2%82%ac", "", ""},
	{"/caf\xe9", "", ""},
	{"/\xff\xfe", "", ""},
	{"/100%", "", ""},
	{"/%zz", "", ""},
	{"/a%20b+c", "", ""},
	{"/a%00b", "", ""},
	{"/a%0d%0aX-Injected:%201", "", ""},
	{"/a?", "", ""},
	{"/a??", "", ""},
	{"/a?b?c=/../d", "", ""},
	{"/a?q=%", "", ""},
	{"/a?q=caf\xe9&;&&=", "", ""},
	{"/a?q=a+b%20c%2B", "", ""},
	{"?q", "", ""},
	{"//a?//b", "", ""},
	// Hop-by-hop fields.
	{"/hop", "Connection: X-Mine\r\nX-Mine: 1\r\nX-Other: 2", ""},
	{"/hop", "Connection: x-mine , X-Other\r\nX-MINE: 1\r\nX-Other: 2", ""},
	{"/hop", "Connection: X-Forwarded-For, Host", ""},
	{"/hop", "Connection: keep-alive\r\nKeep-Alive: timeout=5", ""},
	{"/hop", "Proxy-Connection: keep-alive\r\nProxy-Authorization: Basic eDp5\r\nProxy-Authenticate: Basic", ""},
	{"/hop", "Te: trailers, deflate\r\nConnection: te", ""},
	{"/hop", "Upgrade: h2c\r\nHttp2-Settings: AAMAAABkAARAAAAAAAIAAAAA\r\nConnection: Upgrade, Http2-Settings", ""},
	{"/hop", "Trailer: X-Late", ""},
	{"/hop", "Connection: ,,", ""},
	// Forwarding fields, either spoofed by a client or set by a trusted proxy.
	{"/by", "X-Forwarded-For: 10.0.0.1", ""},
	{"/by", "X-Forwarded-For: 10.0.0.1, 10.0.0.2\r\nX-Forwarded-For: 10.0.0.3", ""},
	{"/by", "X-Forwarded-Host: bank.example\r\nX-Forwarded-Proto: https", ""},
	{"/by", "X-Forwarded-Prefix: /shop", ""},
	{"/by", "Forwarded: for=10.0.0.1;proto=https", ""},
	{"/by", "X_Forwarded_For: 10.0.0.1\r\nX-Forwarded_Host: bank.example", ""},
	{"/by", "X-Real-Ip: 10.0.0.1\r\nVia: 1.1 old\r\nX-Forwarded-Port: 443", ""},
	// Fields reserved for SlimFaas.
	{"/ours", "SlimFaas-Element-Id: 1\r\nSlimFaas-Try-Number: 7\r\nslimfaas-last-try: true", ""},
	{"/ours", "X-SlimFaas-Job: 1\r\nSlimfaas_Element_Id: 1", ""},
	// Other fields.
	{"/field", "X-Latin-1: caf\xe9", ""},
	{"/field", "X-Empty:\r\nX-Spaces:  a  b  ", ""},
	{"/field", "X-Many: 1\r\nX-Other: x\r\nx-many: 2\r\nX-MANY: 1", ""},
	{"/field", "Accept: a\r\nAccept: b, c", ""},
	{"/field", "Cookie: a=1; b=2\r\nCookie: c=3", ""},
	{"/field", "Authorization: Basic eDp5", ""},
	{"/field", "User-Agent:", ""},
	{"/field", "Host_name: 1\r\nX.Dot: 2\r\nx!#$%&'*+-^_`|~9: 3", ""},
	{"/field", "Idempotency-Key: of {from}", ""},
	{"/field", "Range: bytes=0-1\r\nIf-None-Match: \"a\"\r\nDate: yesterday\r\nDepth: infinity", ""},
	{"/field", "Content-Type: \r\nContent-Encoding: gzip\r\nContent-Length: 3", "abc"},
	{"/field", "Content-Length: 0", ""},
	{"/field", "Accept-Encoding: br;q=0", ""},
	{"/field", "Origin: https://page.example\r\nReferer: //x\r\nTraceparent: " +
		"00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01", ""},
	// Bodies.
	{"/body", "Transfer-Encoding: chunked", "3\r\nabc\r\n0\r\n\r\n"},
	{"/body", "Transfer-Encoding: chunked\r\nTrailer: X-Late", "3\r\nabc\r\n0\r\nX-Late: 1\r\n\r\n"},
	{"/body", "Expect: 100-continue\r\nContent-Length: 3", "abc"},
}

// testCallTypesGetSameHeaders checks that a function receives the same request line and header whether a
// request is sent as a sync call, an async call or an event. The fields listed in docs/reference/differences.md are
// exempt.
func testCallTypesGetSameHeaders(t *testing.T, st *clientStack) {
	ignoredHeaders := documentedDifferences(t)
	routes := []string{"function/app", "async-function/app", "publish-event/odd"}
	for _, sourceIP := range []string{"127.0.0.2", trustedProxy} {
		statuses := make([][3]int, len(ambiguousRequests))
		caseID := func(i, routeIndex int) string { return fmt.Sprintf("%s/%d/%d", sourceIP, i, routeIndex) }
		for i, tc := range ambiguousRequests {
			for routeIndex, route := range routes {
				fields := "SlimFaas-Api-Key: " + testAPIKey + "\r\n" + strings.ReplaceAll(tc.fields, "{from}", sourceIP)
				status, err := sendRaw(sourceIP, st.edgeAddress,
					"POST /"+route+tc.target+" HTTP/1.1\r\nHost: edge\r\nX-Case: "+caseID(i, routeIndex)+"\r\n"+fields, tc.body)
				if err != nil {
					t.Fatalf("sending %q to /%s: %v", tc, route, err)
				}
				statuses[i][routeIndex] = status
			}
		}
		for i, tc := range ambiguousRequests {
			var receivedHeaders [3][]string
			for routeIndex, route := range routes {
				if statuses[i][routeIndex] >= 300 {
					receivedHeaders[routeIndex] = []string{fmt.Sprint("refused with ", statuses[i][routeIndex])}
					continue
				}
				if err := cluster.Await(t.Context(), 30*time.Second, func() (err error) {
					receivedHeaders[routeIndex], err = st.apps["app"].recordedHeader(caseID(i, routeIndex), ignoredHeaders)
					return err
				}); err != nil {
					t.Fatalf("waiting for the application to receive %q through /%s: %v", tc, route, err)
				}
			}
			for routeIndex, route := range routes[1:] {
				if !slices.Equal(receivedHeaders[0], receivedHeaders[routeIndex+1]) {
					t.Errorf("%q from %s gives the function as a call\n%s\nand as %s\n%s",
						tc, sourceIP, strings.Join(receivedHeaders[0], "\n"), route, strings.Join(receivedHeaders[routeIndex+1], "\n"))
				}
			}
		}
	}
}

// documentedDifferences returns the canonical names of the header fields that, according to
// docs/reference/differences.md, differ between call types.
func documentedDifferences(t *testing.T) map[string]bool {
	t.Helper()
	page, err := os.ReadFile("../../docs/reference/differences.md")
	if err != nil {
		t.Fatal(err)
	}
	_, afterHeading, ok := strings.Cut(string(page), "| Header | Sync call | Async call | Event |\n")
	if !ok {
		t.Fatal("docs/reference/differences.md has no table of the fields that differ")
	}
	table, _, _ := strings.Cut(afterHeading, "\n\n")
	names := map[string]bool{}
	for row := range strings.Lines(table) {
		firstColumn, _, _ := strings.Cut(strings.TrimPrefix(row, "|"), "|")
		for _, name := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(firstColumn, -1) {
			names[http.CanonicalHeaderKey(name[1])] = true
		}
	}
	return names
}

// recordedHeader returns the dump of the request whose X-Case field is id, without the ignored fields.
func (a *webApp) recordedHeader(id string, ignoredHeaders map[string]bool) ([]string, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, dump := range a.requestDumps {
		lines := strings.Split(strings.TrimSpace(dump), "\n")
		if !slices.Contains(lines, "> X-Case: "+id) {
			continue
		}
		return slices.DeleteFunc(lines, func(line string) bool {
			name, _, _ := strings.Cut(strings.TrimPrefix(line, "> "), ":")
			return ignoredHeaders[name] || name == "X-Case"
		}), nil
	}
	return nil, errors.New("request not received")
}

// sendRaw writes a request verbatim to address from the local address sourceIP, and returns the final
// response status.
func sendRaw(sourceIP, address, requestHead, body string) (status int, err error) {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(sourceIP)}, Timeout: testkit.Deadline}
	conn, err := dialer.Dial("tcp", address)
	if err != nil {
		return 0, fmt.Errorf("connecting: %w", err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(time.Minute))
	if _, err := io.WriteString(conn, strings.TrimSuffix(requestHead, "\r\n")+"\r\n\r\n"+body); err != nil {
		return 0, fmt.Errorf("sending: %w", err)
	}
	for in := bufio.NewReader(conn); ; {
		resp, err := http.ReadResponse(in, nil)
		if err != nil {
			return 0, fmt.Errorf("reading the response: %w", err)
		}
		if resp.StatusCode >= 200 {
			_, err = io.Copy(io.Discard, resp.Body)
			return resp.StatusCode, err
		}
	}
}
