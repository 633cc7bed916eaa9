package web

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/chromedp/chromedp/kb"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
)

// storeData writes a value or a file. path is relative to /data.
func storeData(t *testing.T, c *cluster.Cluster, method, path, contentType, content string) {
	t.Helper()
	status, body, err := c.Do(0, method, "/data/"+path, http.Header{"Content-Type": {contentType}}, []byte(content))
	if err != nil || status/100 != 2 {
		t.Fatalf("%s /data/%s = %d %s, %v, want 2xx", method, path, status, body, err)
	}
}

// jsClickLabel returns an expression that clicks the element with an aria-label. It is true if there was one.
func jsClickLabel(label string) string {
	selector := jsString(fmt.Sprintf("[aria-label=%q]", label))
	return "((e) => (e?.click(), e !== null))(document.querySelector(" + selector + "))"
}

// jsListedIDs is an expression for the IDs in the data browser, separated by commas.
const jsListedIDs = "[...document.querySelectorAll('.items tbody th')].map((th) => th.innerText).join()"

// testDataSummary checks that the dashboard counts values and files, lists what expires next and updates live. It
// must run before other data is stored.
func testDataSummary(t *testing.T, c *cluster.Cluster, b browser) {
	storeData(t, c, "POST", "sets/kept", "", "12345")
	storeData(t, c, "POST", "sets/session-1?ttl=3000000", "", "1234567")
	page := b.openDashboard(dashboardURL(c, 0))
	page.waitFor("the data opens", jsOpenTab("Data"))
	page.waitFor("the values are counted", jsPageContains("2 values (12 B), 0 hashsets (0 B), 0 files (0 B)."))
	storeData(t, c, "POST", "files?id=report&ttl=1800000", "", strings.Repeat("x", 3<<19))
	page.waitFor("the file is counted", jsPageContains("1 file (1.5 MiB). Using 1.5 MiB of 1 GiB."))
	page.waitFor("the file expires first", "(document.querySelector('.expiring').open = true) && "+
		`/files\/report\s+1.5 MiB, expires in (30|29)m\s+sets\/session-1/.test(document.body.innerText)`)
}

// testDataBrowser lists values by prefix and page, views one, and deletes it after a confirmation.
func testDataBrowser(t *testing.T, c *cluster.Cluster, b browser) {
	for i := range 27 {
		storeData(t, c, "POST", fmt.Sprintf("sets/order-%02d?ttl=5400000", i), "", fmt.Sprintf("order number %02d", i))
	}
	storeData(t, c, "POST", "sets/other", "", "x")
	page := b.openDashboard(dashboardURL(c, 0) + "/#tab=data")
	page.focusElement("[name=prefix]")
	page.pressKeys("order-")
	page.waitFor("the first page is listed", `/^order-00,.*,order-24$/.test(`+jsListedIDs+")")
	page.waitFor("size and expiry are shown", `/order-00\s+15 B\s+in 1h(30|29)m/.test(document.body.innerText)`)
	page.waitFor("there is a next page", jsClickButton("Next page"))
	page.waitFor("it has the rest", jsListedIDs+" === 'order-25,order-26'")
	page.waitFor("a value opens", jsClickLabel("View order-26"))
	page.waitFor("its content is shown", "document.querySelector('.preview pre')?.innerText === 'order number 26'")

	jsAsks := "document.querySelector('dialog')?.innerText.includes('Delete value order-26?') && " +
		jsFocusedText("Cancel")
	page.waitFor("it can be deleted", jsClickLabel("Delete order-26"))
	page.waitFor("the page asks first", jsAsks)
	page.waitFor("the dialog is remembered", "(window.firstDialog = document.querySelector('dialog')) !== null")
	page.pressKeys(kb.Enter)
	page.waitFor("the dialog is dismissed", "document.querySelector('dialog') === null")
	expectGet(t, c, "/data/sets/order-26", http.StatusOK)
	page.waitFor("it can still be deleted", jsClickLabel("Delete order-26"))
	page.waitFor("the page asks again", jsAsks)
	page.waitFor("the first dialog's close event is late", "window.firstDialog.dispatchEvent(new Event('close'))")
	page.waitFor("the second dialog stays open", jsAsks)
	page.pressKeys(kb.Tab + kb.Enter)
	page.waitFor("only that value is gone", jsListedIDs+" === 'order-25' && "+jsPageContains("Deleted value order-26."))
	expectGet(t, c, "/data/sets/order-26", http.StatusNotFound)

	checkDataAccessDenied(t, c, b)
}

// checkDataAccessDenied checks that an operator who is not an internal caller is told why nothing is listed. The
// proxy makes the edge take the requests for data as coming from another site, which it refuses in the same way.
func checkDataAccessDenied(t *testing.T, c *cluster.Cluster, b browser) {
	proxy := newEdgeProxy(t, dashboardURL(c, 0))
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/data/") {
			r.Header.Set("Sec-Fetch-Site", "cross-site")
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	page := b.openDashboard(server.URL + "/#tab=data")
	page.waitFor("the refusal is explained", jsPageContains("You do not have access")+" && "+jsListedIDs+" === ''")
}

// testDataIsShownAsText checks that no stored content is rendered, whatever its type and size.
func testDataIsShownAsText(t *testing.T, c *cluster.Cluster, b browser) {
	const svg = `<svg xmlns="http://www.w3.org/2000/svg" onload="window.ran=1"><script>window.ran=1</script></svg>`
	const previewBytes = 64 << 10
	large := strings.Repeat("€", 330_000) // the preview ends in the middle of a character
	items := []struct{ id, contentType, content, wantText, wantNote string }{
		{"page.html", "text/html", xssPayload, xssPayload, ""},
		{"image.svg", "image/svg+xml", svg, svg, ""},
		{"image.png", "image/png", "\x89PNG\r\n\x1a\n",
			"00000000  89 50 4e 47 0d 0a 1a 0a" + strings.Repeat(" ", 26) + "|.PNG....|", "Binary content."},
		{"large.txt", "text/plain", large, large[:previewBytes/3*3], "Showing the first 64 KiB."},
	}
	for _, item := range items {
		storeData(t, c, "POST", "sets/"+item.id, item.contentType, item.content)
		storeData(t, c, "PUT", "files/"+item.id, item.contentType, item.content)
	}
	page := b.openDashboard(dashboardURL(c, 0) + "/#tab=data")
	for _, table := range []string{"Values", "Files"} {
		page.waitFor(table+" are listed", jsClickButton(table))
		for _, item := range items {
			page.waitFor("the prefix is typed", "((input) => (input.value = "+jsString(item.id)+
				", input.dispatchEvent(new Event('input'))))(document.querySelector('[name=prefix]'))")
			page.waitFor(item.id+" is found", jsListedIDs+" === "+jsString(item.id)+" && "+jsClickLabel("View "+item.id))
			page.waitFor(item.id+" is shown as text",
				"document.querySelector('.preview pre')?.textContent === "+jsString(item.wantText)+" && "+
					jsPageContains(item.wantNote)+" && document.querySelector('.preview pre *') === null")
		}
	}
	page.waitFor("nothing ran", "window.ran === undefined")
}
