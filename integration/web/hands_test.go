package web

import (
	"fmt"
	"net/url"
	"testing"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/slimfaas/slimfaas/integration/cluster"
)

// logged is true when the followed logs have the first line of this life of a replica, once.
func logged(c *cluster.Cluster, replica string) string {
	return fmt.Sprintf(`document.querySelector('.log')?.innerText.match(/^%s \| listening .* pid %d,/gm)?.length === 1`,
		replica, c.PID(replica))
}

// hasHands: buttons wake, call, scale and restart a function, and send it to sleep. One log goes on through all that.
func hasHands(t *testing.T, c *cluster.Cluster, b browser) {
	p := b.page(operators(c, 0) + "/#f=handled")
	p.see("the logs are followed", pressed("Follow the logs"))
	p.see("there is no replica to read", has("handled sleeps. Its lines come"))

	p.see("it is woken", pressed("Wake"))
	p.see("it is ready", says("handled", "Ready"))
	p.see("the first replica is in the log", logged(c, "fn-handled-0"))

	p.see("it is called", "document.querySelector('[name=path]').value = '/hello/page', "+pressed("Call"))
	p.see("the answer is there", has("200 after")+" && "+has("Hello page"))

	p.see("it is scaled", "document.querySelector('[name=replicas]').value = 2, "+pressed("Scale"))
	p.see("there are two", has("An operator asked for 2 replicas.")+" && "+has("fn-handled-1 ready"))
	before := logged(c, "fn-handled-0") + " && " + logged(c, "fn-handled-1")
	p.see("both are in the log", before)

	old := map[int]bool{c.PID("fn-handled-0"): true, c.PID("fn-handled-1"): true}
	p.see("it is restarted", pressed("Restart"))
	p.see("the restart has ended", has("handled is restarted."))
	c.Eventually(patience, "two new replicas run", func() error {
		names := c.Names("fn-handled-")
		if len(names) != 2 || old[c.PID(names[0])] || old[c.PID(names[1])] {
			return fmt.Errorf("there are %v, and the old processes were %v", names, old)
		}
		return nil
	})
	for _, replica := range c.Names("fn-handled-") {
		p.see("the log has the new life beside the old ones", logged(c, replica)+" && "+before)
	}
	p.hasNoFault("a function whose logs are followed")

	p.see("it is sent to sleep", pressed("Sleep now"))
	p.see("it sleeps, and nobody holds its replicas", says("handled", "Asleep")+" && !"+has("End that"))
	p.see("it is woken at once", pressed("Wake"))
	p.see("it stays awake for its idle time", says("handled", "sleeps in"))
}

// followsInManyTabs: more tabs ask for logs than a browser has connections, and the last one still reaches the edge.
func followsInManyTabs(t *testing.T, c *cluster.Cluster, b browser) {
	call(t, c, "/function/handled/", 200)
	var tabs []tab
	for range 6 {
		p := b.page(operators(c, 0) + "/#f=handled")
		p.see("the logs are followed", pressed("Follow the logs"))
		p.see("lines come", has("| listening on"))
		tabs = append(tabs, p)
	}
	tabs[0].see("the first tab says why it has stopped", has("3 other tabs follow logs"))
}

// namesThePublicPort: the link and the commands lead to the port of the functions, and buttons copy them.
func namesThePublicPort(t *testing.T, c *cluster.Cluster, b browser) {
	p := b.page(operators(c, 0) + "/#f=handled")
	p.see("there is a link", "document.querySelector('.hands a') !== null")
	link, err := evaluate[string](p, "document.querySelector('.hands a').href")
	if err != nil {
		t.Fatal(err)
	}
	if to, err := url.Parse(link); err != nil || "http://127.0.0.1:"+to.Port() != c.URL(0) {
		t.Fatalf("the link leads to %s, and the functions are at %s: %v", link, c.URL(0), err)
	}
	for _, text := range []string{link, "slimfaas call handled /", "curl -i " + c.URL(0) + "/function/handled/"} {
		p.focus(fmt.Sprintf("[aria-label=%q]", "Copy "+text))
		p.press(kb.Enter)
		p.see("the button says that it has copied", focused("Copied"))
		p.focus("[name=path]")
		paste := input.DispatchKeyEventParams{Type: "keyDown", Commands: []string{"selectAll", "paste"}}
		if _, err := chromedp.Call(p.ctx, input.DispatchKeyEvent, paste); err != nil {
			t.Fatal(err)
		}
		p.see("the text is pasted", "document.activeElement.value === "+quoted(text))
	}
	other := b.open(operators(c, 0) + "/#f=handled") // this tab may leave for another origin
	other.see("the link is followed", "((a) => (a.target = '', a.click(), true))(document.querySelector('.hands a'))")
	other.see("the function answers", "document.body.innerText.trim() === 'Hello'")
}

// showsTheData: the page counts values and files, names what ends next, and follows changes.
func showsTheData(t *testing.T, c *cluster.Cluster, b browser) {
	store := func(path string, size int) {
		if status, answer, err := c.Do(0, "POST", "/data/"+path, nil, make([]byte, size)); err != nil || status != 200 {
			t.Fatalf("%s: %d %s %v", path, status, answer, err)
		}
	}
	store("sets/kept", 5)
	store("sets/session-1?ttl=3000000", 7)
	p := b.page(operators(c, 0))
	p.see("the part is opened", "document.querySelector('.data') && (document.querySelector('.data').open = true)")
	p.see("the values are counted", has("2 values with 12 bytes, 0 hashsets with 0 bytes, 0 files with 0 bytes."))
	store("files?id=report&ttl=1800000", 3<<19)
	p.see("the file is counted", has("1 file with 1.5 MiB. Data takes 1.5 MiB of 1 GiB."))
	p.see("the file ends first", `/files\/report\s+1.5 MiB, ends in 30 min\s+sets\/session-1/.test(document.body.innerText)`)
}
