package transparency

import (
	_ "embed"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"strings"
	"testing"
	"time"
)

//go:embed testdata/clients/page.html
var crossOriginPage string

//go:embed testdata/clients/own.html
var sameOriginPage string

// testBrowser checks in Chromium that another website reads only what an application allows it, that a page on
// localhost reads the rest too, and that an application's own page can open a WebSocket.
func testBrowser(t *testing.T, st *clientStack) {
	if _, err := exec.LookPath("chromium"); err != nil {
		t.Skip("chromium is not installed (apt-get install chromium)")
	}
	// The test pages run their checks in JavaScript and POST the results as text to pageServer.
	reports := make(chan string, 10)
	pageServer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPost {
			w.Header().Set("Content-Type", "text/html")
			_, _ = io.WriteString(w, crossOriginPage)
			return
		}
		report, _ := io.ReadAll(r.Body)
		reports <- string(report)
	}))
	defer pageServer.Close()
	_, edgePort, _ := strings.Cut(st.edgeAddress, ":")
	_, appPort, _ := strings.Cut(st.apps["app"].address, ":")
	_, pagePort, _ := strings.Cut(pageServer.Listener.Addr().String(), ":")
	pageURL := "http://page.example.org:" + pagePort + "/?" + url.Values{
		"report": {"http://page.example.org:" + pagePort + "/report"},
		"app": {"http://edge.example.com:" + edgePort + "/function/app", "http://app.example.com:" + edgePort,
			"http://app.example.com:" + appPort},
		"keyed": {"http://" + st.edgeAddress + "/function/keyed"}, "key": {testAPIKey},
		"async": {"http://" + st.edgeAddress + "/async-function/app/from-a-page"},
		"then":  {"localhost"},
		"own":   {"http://app.example.com:" + edgePort + "/page", "http://app.example.com:" + appPort + "/page"},
	}.Encode()

	defer startChromium(t, pageURL)()
	allowedByApp := func(pageHost string) string {
		return strings.Repeat("with credentials and a preflight: 200 17 for http://"+pageHost+":"+pagePort+"\n", 3)
	}
	const blocked = ": TypeError: Failed to fetch"
	for i, want := range []string{
		allowedByApp("page.example.org") +
			"an app without CORS" + blocked + "\nwith a key" + blocked + "\na call for later" + blocked,
		allowedByApp("localhost") + "an app without CORS: 200 there\nwith a key: 200 there\na call for later: 202 36",
		"its own page: hello", "its own page: hello",
	} {
		select {
		case got := <-reports:
			if got != want {
				t.Errorf("report %d:\n%s\nwant:\n%s", i, got, want)
			}
		case <-time.After(time.Minute):
			t.Fatalf("the browser has not made report %d", i)
		}
	}
}
