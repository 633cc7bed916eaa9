package web

import (
	"bytes"
	"cmp"
	"fmt"
	"image"
	"image/color"
	"image/gif"
	"image/png"
	"maps"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// TestPictures writes the screenshots for docs/operations/dashboard.md to the directory
// SLIMFAAS_PICTURES. Run it with `make pictures`.
func TestPictures(t *testing.T) {
	dir := picturesDir(t)
	b := startBrowser(t)
	const demo = "demo-function" // found through PATH, because the pictures show the command
	const shortIdle = `SlimFaas/TimeoutSecondBeforeSetReplicasMin: "8"`
	var functions strings.Builder
	for name, settings := range map[string]string{
		"shop":       `SlimFaas/ReplicasMin: "2"`,
		"search":     `SlimFaas/ReplicasMin: "1"`,
		"thumbnails": `SlimFaas/NumberParallelRequest: "2"`,
		"invoices":   `SlimFaas/TimeoutSecondBeforeSetReplicasMin: "120"`,
		"translate":  `SlimFaas/TimeoutSecondBeforeSetReplicasMin: "4"`,
		"newsletter": shortIdle, "reports": shortIdle, "webhooks": shortIdle,
	} {
		fmt.Fprintf(&functions, `  %s:
    command: [%q]
    environment: {START_DELAY_MS: "400", HOLD_MB: "40"}
    annotations: {SlimFaas/Function: "true", %s}
`, name, demo, settings)
	}
	c := cluster.Start(t, cluster.Options{
		Functions: functions.String(),
		Env:       []string{"EDGE_PUBLIC_ADDRESS=", "PATH=" + cluster.Bin() + string(os.PathListSeparator) + os.Getenv("PATH")},
		Extra: fmt.Sprintf(`jobs:
  nightly-backup:
    command: [%[1]q, echo, "214 files saved"]
    annotations: {SlimFaas/Job: "true", SlimFaas/Schedules: '[{"Schedule": "0 3 * * *", "TimeZone": "Europe/Paris"}]'}
  send-reminders:
    command: [%[1]q, fail, "mail server refused the login"]
    backoffLimit: 0
    annotations: {SlimFaas/Job: "true", SlimFaas/Schedules: '[{"Schedule": "0 9 * * 1-5"}]'}
`, demo),
	})
	post := func(path string) {
		if status, body, err := c.Do(0, http.MethodPost, path, http.Header{"Content-Type": {"application/json"}},
			[]byte("{}")); err != nil || status/100 != 2 {
			t.Fatalf("POST %s = %d %s, %v, want 2xx", path, status, body, err)
		}
	}
	p := b.openDashboard(dashboardURL(c, 0))
	p.waitFor("the shop is open", jsRowContains("shop", "Ready")+" && "+jsRowContains("search", "Ready"))
	p.waitFor("the plots are there", jsPageContains("Cold starts"))
	startBackgroundTraffic(t, c)
	rarelyCalled := []string{"translate", "newsletter", "reports", "webhooks"}
	for i := range 10 { // build three minutes of history, with some wakes and errors
		expectGet(t, c, "/function/"+rarelyCalled[i%len(rarelyCalled)]+"/", 200)
		for range max(0, i-4) * (1 + i%3) {
			expectGet(t, c, "/function/invoices/slow?ms=120", 200)
		}
		for range i * i % 7 / 2 {
			expectGet(t, c, "/function/shop/status/503", 503)
		}
		pause(time.Duration(10+i%3*9) * time.Second)
	}
	for range 90 {
		post("/async-function/thumbnails/slow?ms=900")
	}
	pause(20 * time.Second)
	p.saveLightAndDark(filepath.Join(dir, "functions"), 1280, 840, "")
	p.saveLightAndDark(filepath.Join(dir, "phone"), 390, 844, "")

	p.emulateDisplay(1200, 900, 1.5, "light")
	treeLines := accessibilityTree(p)
	p.focusElement("[data-plot=CallMs] [role=slider]")
	p.pressKeys(strings.Repeat(kb.ArrowLeft, 5))
	p.waitFor("keys have chosen a moment", "document.activeElement.querySelector('.tooltip') !== null")
	p.waitFor("the tooltip has room", "document.querySelector('.metrics').style.paddingBottom = '3.5rem', true")
	p.saveScreenshot(filepath.Join(dir, "keyboard"), overallPlots)
	p.waitFor("the room is removed", "document.querySelector('.metrics').style.paddingBottom = '', true")
	p.waitFor("the plot is left", "document.activeElement.blur(), true")

	p.emulateDisplay(1000, 370, 1, "light")
	p.waitFor("the table fills the window", "document.querySelector('.filters').scrollIntoView(), scrollBy(0, -16), true")
	recording := &screenRecording{p: p}
	recording.recordUntil("it sleeps", jsRowContains("translate", "Asleep"), time.Second)
	post("/wake-function/translate")
	recording.recordUntil("it is ready", jsRowContains("translate", "Ready"), 2*time.Second)
	recording.recordUntil("it sleeps again", jsRowContains("translate", "Asleep"), 2*time.Second)
	writeImage(t, filepath.Join(dir, "wake.gif"), recording.encodeGIF)

	for range 3 {
		post("/async-function/invoices/status/400")
	}
	p.waitFor("the function with failed calls opens", "location.hash = 'view=attention&f=invoices', true")
	p.waitFor("they are listed", jsPageContains("Redrive all"))
	p.waitFor("a second replica is asked for",
		"document.querySelector('[name=replicas]').value = 2, "+jsClickButton("Scale"))
	p.waitFor("the logs are followed", jsClickButton("Follow"))
	p.waitFor("both replicas have printed",
		jsPageContains("fn-invoices-1 | listening")+" && "+jsPageContains("fn-invoices-1 ready"))
	p.waitFor("the table has its head at its top",
		"scrollTo(0, 0), document.querySelector('.filters').style.visibility = 'hidden', true")
	p.saveLightAndDark(filepath.Join(dir, "function"), 1280, 960, "table")
	p.waitFor("a call opens",
		"document.querySelector('section a[href*=\"c=\"]')?.click(), document.querySelector('.call') !== null")
	p.waitFor("its steps are there", jsPageContains("Failed permanently"))
	p.saveLightAndDark(filepath.Join(dir, "call"), 1200, 900, ".call")

	p.waitFor("the finished calls open", "location.hash = 'tab=calls&state=Finished', "+jsPageContains("Succeeded"))
	p.saveLightAndDark(filepath.Join(dir, "calls"), 1200, 440, "")

	post("/job/nightly-backup")
	p.waitFor("the jobs open", "location.hash = 'tab=jobs', true")
	for range 3 {
		post("/job/send-reminders")
	}
	p.waitFor("the runs have ended", jsPageContains("Succeeded")+" && "+jsPageContains("failed 3 times in a row"))
	p.waitFor("the job opens", jsOpenRow("send-reminders"))
	p.waitFor("the output is there", jsLogContains("refused the login"))
	p.saveLightAndDark(filepath.Join(dir, "jobs"), 1200, 900, ".jobs")

	storeData(t, c, "POST", "sets/cart-1042?ttl=1800000", "",
		`{"customer": 1042, "items": [{"sku": "TEA-250", "count": 2}]}`)
	storeData(t, c, "POST", "sets/cart-1043?ttl=3300000", "", `{"customer": 1043, "items": []}`)
	storeData(t, c, "POST", "sets/feature-flags", "", `{"newCheckout": true}`)
	storeData(t, c, "POST", "sets/visits", "", "48213")
	storeData(t, c, "PUT", "files/report.csv?ttl=86400000", "text/csv", strings.Repeat("TEA-250,2\n", 20_000))
	p.waitFor("the data opens", jsOpenTab("Data"))
	p.waitFor("a value opens", jsClickLabel("View cart-1042"))
	p.waitFor("its content is there", jsPageContains("TEA-250"))
	p.saveLightAndDark(filepath.Join(dir, "data"), 1200, 900, ".data")

	treeTab := renderTree(b, treeLines)
	treeTab.emulateDisplay(1000, 900, 1.5, "light")
	treeTab.saveScreenshot(filepath.Join(dir, "screen-reader"), "body")
}

// TestPicturesOfWaitingPage shows the page in a second cold start, when it knows how long one takes.
func TestPicturesOfWaitingPage(t *testing.T) {
	dir := picturesDir(t)
	b := startBrowser(t)
	c := cluster.Start(t, cluster.Options{
		Functions: fmt.Sprintf(`  wiki:
    command: [%q]
    environment: {START_DELAY_MS: "6000"}
    annotations: {SlimFaas/Function: "true", SlimFaas/IdleTimeout: "1", SlimFaas/WaitingPage: "true"}
`, filepath.Join(cluster.Bin(), "demo-function")),
	})
	dashboard := b.openDashboard(dashboardURL(c, 0))
	for _, scheme := range []string{"", "light", "dark"} {
		dashboard.waitFor("the wiki sleeps", jsRowContains("wiki", "Asleep"))
		if scheme != "" {
			p := b.newTab()
			p.emulateDisplay(720, 300, 1.5, scheme)
			p.runActions("the wiki opens", chromedp.Navigate(c.URL(0)+"/function/wiki/"))
			p.waitFor("the page gives the usual time", jsPageContains("usually takes"))
			p.saveScreenshot(filepath.Join(dir, "waiting-"+scheme), "")
			p.close()
		}
		expectGet(t, c, "/function/wiki/", 200)
	}
}

// picturesDir returns the directory for the pictures, or skips the test if there is none.
func picturesDir(t *testing.T) string {
	t.Helper()
	testkit.SkipIfShort(t) // the pictures take minutes
	dir := os.Getenv("SLIMFAAS_PICTURES")
	if dir == "" {
		t.Skip("SLIMFAAS_PICTURES is not set")
	}
	return dir
}

// saveLightAndDark saves a screenshot in each color scheme, whose name it appends to stem.
func (ta tab) saveLightAndDark(stem string, width, height int64, selector string) {
	ta.t.Helper()
	for _, scheme := range []string{"light", "dark"} {
		ta.emulateDisplay(width, height, 1.5, scheme)
		ta.saveScreenshot(stem+"-"+scheme, selector)
	}
}

// saveScreenshot writes the result of takeScreenshot to stem with the extension .png.
func (ta tab) saveScreenshot(stem, selector string) {
	ta.t.Helper()
	frame := decodePNG(ta.t, takeScreenshot(ta, selector))
	writeImage(ta.t, stem+".png", func(w *bytes.Buffer) error {
		return png.Encode(w, toPaletted(frame, commonColors(frame)))
	})
}

// takeScreenshot captures the viewport, or the element that matches selector with a small margin.
func takeScreenshot(p tab, selector string) []byte {
	p.t.Helper()
	var params page.CaptureScreenshotParams
	if selector != "" {
		box, err := evaluate[page.Viewport](p, fmt.Sprintf(`(() => {
			const box = document.querySelector(%s).getBoundingClientRect();
			return {x: box.x + scrollX - 12, y: box.y + scrollY - 12, width: box.width + 24, height: box.height + 24, scale: 1};
		})()`, jsString(selector)))
		if err != nil {
			p.t.Fatal(err)
		}
		captureBeyondViewport := true
		params.Clip = &box
		params.CaptureBeyondViewport = &captureBeyondViewport
	}
	shot, err := chromedp.Call(p.ctx, page.CaptureScreenshot, params)
	if err != nil {
		p.t.Fatalf("taking a picture: %v", err)
	}
	return shot.Data
}

// startBackgroundTraffic calls "shop" and "search" at a varying rate until the test ends.
func startBackgroundTraffic(t *testing.T, c *cluster.Cluster) {
	t.Helper()
	for name, peakRate := range map[string]float64{"shop": 40, "search": 15} {
		go func() {
			for startedAt := time.Now(); t.Context().Err() == nil; {
				_, _, _ = c.Get(0, "/function/"+name+"/slow?ms=20")
				rateFactor := 0.6 + 0.4*math.Sin(time.Since(startedAt).Seconds()/13)
				pause(time.Duration(float64(time.Second) / peakRate / rateFactor))
			}
		}()
	}
}

// screenRecording is a series of timestamped screenshots of a tab.
type screenRecording struct {
	p          tab
	frames     []image.Image
	capturedAt []time.Time
}

// recordUntil captures frames until the JavaScript expression is true, and for extraTime afterwards.
func (r *screenRecording) recordUntil(description, expression string, extraTime time.Duration) {
	r.p.t.Helper()
	var becameTrueAt time.Time
	for startedAt := time.Now(); becameTrueAt.IsZero() || time.Since(becameTrueAt) < extraTime; {
		if time.Since(startedAt) > 2*waitTimeout {
			r.p.t.Fatalf("%s: not yet\n%s", description, r.p.visibleText())
		}
		r.frames, r.capturedAt = append(r.frames, decodePNG(r.p.t, takeScreenshot(r.p, ""))), append(r.capturedAt, time.Now())
		if becameTrueAt.IsZero() && r.p.jsCheck(expression)() == nil {
			becameTrueAt = time.Now()
		}
		pause(150 * time.Millisecond)
	}
}

// encodeGIF writes the recording as a GIF. Each frame holds only the changed region, and an unchanged frame
// extends the previous one.
func (r *screenRecording) encodeGIF(w *bytes.Buffer) error {
	palette := commonColors(r.frames...)
	var out gif.GIF
	var previousFrame *image.Paletted
	for i, frame := range r.frames {
		delay := 200 // for the last frame, in 10 ms units
		if i+1 < len(r.frames) {
			delay = int(min(time.Second, r.capturedAt[i+1].Sub(r.capturedAt[i])) / (10 * time.Millisecond))
		}
		currentFrame := toPaletted(frame, palette)
		changed := currentFrame.Bounds()
		if previousFrame != nil {
			changed = changedBounds(previousFrame, currentFrame)
		}
		previousFrame = currentFrame
		if changed.Empty() {
			out.Delay[len(out.Delay)-1] += delay
			continue
		}
		part, _ := currentFrame.SubImage(changed).(*image.Paletted)
		out.Image, out.Delay, out.Disposal = append(out.Image, part), append(out.Delay, delay), append(out.Disposal,
			gif.DisposalNone)
	}
	return gif.EncodeAll(w, &out)
}

// changedBounds returns the bounding box of the pixels that differ between two images of equal size.
func changedBounds(a, b *image.Paletted) (changed image.Rectangle) {
	for y := range a.Rect.Dy() {
		for x := range a.Rect.Dx() {
			if a.ColorIndexAt(x, y) != b.ColorIndexAt(x, y) {
				changed = changed.Union(image.Rect(x, y, x+1, y+1))
			}
		}
	}
	return changed
}

func decodePNG(t testing.TB, shot []byte) image.Image {
	t.Helper()
	frame, err := png.Decode(bytes.NewReader(shot))
	if err != nil {
		t.Fatal(err)
	}
	return frame
}

// commonColors returns the 256 most frequent colors. The dashboard uses few, so the rest are close to one of
// them.
func commonColors(pictures ...image.Image) color.Palette {
	pixelCounts := map[color.RGBA]int{}
	for _, p := range pictures {
		for y := range p.Bounds().Dy() {
			for x := range p.Bounds().Dx() {
				pixelCounts[toRGBA(p.At(x, y))]++
			}
		}
	}
	colors := slices.SortedFunc(maps.Keys(pixelCounts), func(a, b color.RGBA) int {
		return cmp.Or(cmp.Compare(pixelCounts[b], pixelCounts[a]),
			cmp.Compare(int(a.R)<<16|int(a.G)<<8|int(a.B), int(b.R)<<16|int(b.G)<<8|int(b.B)))
	})
	var palette color.Palette
	for _, c := range colors[:min(256, len(colors))] {
		palette = append(palette, c)
	}
	return palette
}

func toRGBA(c color.Color) color.RGBA {
	exact, _ := color.RGBAModel.Convert(c).(color.RGBA)
	return exact
}

func toPaletted(p image.Image, palette color.Palette) *image.Paletted {
	out := image.NewPaletted(image.Rect(0, 0, p.Bounds().Dx(), p.Bounds().Dy()), palette)
	indexByColor := map[color.RGBA]uint8{}
	for y := range out.Rect.Dy() {
		for x := range out.Rect.Dx() {
			c := toRGBA(p.At(x, y))
			index, ok := indexByColor[c]
			if !ok {
				index = uint8(palette.Index(c))
				indexByColor[c] = index
			}
			out.SetColorIndex(x, y, index)
		}
	}
	return out
}

func writeImage(t testing.TB, path string, encode func(*bytes.Buffer) error) {
	t.Helper()
	var b bytes.Buffer
	if err := encode(&b); err != nil {
		t.Fatalf("encoding the image %s: %v", path, err)
	}
	if err := os.WriteFile(path, b.Bytes(), 0o644); err != nil { // documentation images are public
		t.Fatal(err)
	}
	t.Logf("%s has %d KB", path, b.Len()/1000)
}
