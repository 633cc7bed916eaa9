package apps

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestCalDAVServer uses Radicale through a CalDAV library, vdirsyncer, the cadaver WebDAV shell and a
// browser. The first three follow URLs in the server's responses, so they detect a wrong host or path.
func TestCalDAVServer(t *testing.T) {
	requirePrograms(t, "radicale", "gunicorn", "vdirsyncer", "cadaver", "chromium")
	if !fileExists("/usr/lib/python3/dist-packages/caldav") {
		t.Skip("not installed: apt-get install --no-install-recommends python3-caldav")
	}
	requireLocalhostSubdomains(t)
	dir := copyExample(t, "caldav")
	clientScript := absPath(t, "testdata/caldav-client.py")
	app := startExample(t, dir, map[string]int{"calendar": 5, "calendars": 5})
	for _, c := range []struct{ name, function, baseURL string }{
		{"on its own host name", "calendar", app.urlFor("calendar.localhost", "/")},
		{"under a path", "calendars", app.urlFor("127.0.0.1", "/function/calendars/")},
	} {
		t.Run(c.name, func(t *testing.T) {
			app.waitUntilAsleep(c.function)
			if err := os.RemoveAll(filepath.Join(dir, "collections")); err != nil { // both functions serve this directory
				t.Fatal(err)
			}
			expectContains(t, "the library", runCommand(t, dir, "/usr/bin/python3", clientScript, c.baseURL),
				"all as it should be")
			app.waitUntilAsleep(c.function)
			checkVdirsyncer(t, dir, c.function, c.baseURL)
			app.waitUntilAsleep(c.function)
			checkCadaver(t, dir, c.baseURL)
		})
	}
	t.Run("in a browser", func(t *testing.T) {
		b := openBrowser(t)
		b.navigate(app.urlFor("calendar.localhost", "/"))
		b.fillField("#loginscene input[data-name=user]", "ada")
		b.fillField("#loginscene input[data-name=password]", "engine")
		b.click("#loginscene button")
		b.waitForText("#collectionsscene", "Work")
	})
}

// checkVdirsyncer downloads the event that the library created and uploads a new one.
func checkVdirsyncer(t *testing.T, dir, function, baseURL string) {
	t.Helper()
	localDir := function + "-local"
	writeFile(t, dir, "vdirsyncer.conf", fmt.Appendf(nil, `[general]
status_path = "%[1]s/%[2]s-status/"

[pair calendars]
a = "here"
b = "there"
collections = ["from b"]

[storage here]
type = "filesystem"
path = "%[1]s/%[2]s"
fileext = ".ics"

[storage there]
type = "caldav"
url = "%[3]s"
username = "ada"
password = "engine"
`, dir, localDir, baseURL))
	runCommand(t, dir, "sh", "-c", "yes | vdirsyncer -c vdirsyncer.conf discover")
	runCommand(t, dir, "vdirsyncer", "-c", "vdirsyncer.conf", "sync")
	events, err := filepath.Glob(filepath.Join(dir, localDir, "work", "*.ics"))
	if err != nil || len(events) != 1 {
		t.Fatalf("%d events came here (%v), want the one that the library left", len(events), err)
	}
	writeFile(t, dir, localDir+"/work/mine.ics", []byte(sampleEvent))
	runCommand(t, dir, "vdirsyncer", "-c", "vdirsyncer.conf", "sync")
	events, err = filepath.Glob(filepath.Join(dir, "collections", "collection-root", "ada", "work", "*.ics"))
	if err != nil || len(events) != 2 {
		t.Errorf("%d events are there (%v), want the library's and ours", len(events), err)
	}
}

const sampleEvent = "BEGIN:VCALENDAR\r\nVERSION:2.0\r\nPRODID:-//slimfaas//apps//EN\r\nBEGIN:VEVENT\r\nUID:mine\r\n" +
	"DTSTAMP:20261217T120000Z\r\n" +
	"DTSTART:20261219T120000Z\r\nSUMMARY:Mine\r\nEND:VEVENT\r\nEND:VCALENDAR\r\n"

// checkCadaver uploads, renames, lists, downloads and deletes an event. A WebDAV rename sends its destination
// as an absolute URL.
func checkCadaver(t *testing.T, dir, baseURL string) {
	t.Helper()
	writeFile(t, dir, ".netrc", []byte("default login ada password engine\n"))
	writeFile(t, dir, "hand.ics", []byte(strings.ReplaceAll(sampleEvent, "UID:mine", "UID:hand")))
	writeFile(t, dir, "cadaverrc",
		[]byte("put hand.ics\nmove hand.ics moved.ics\nls\nget moved.ics back.ics\ndelete moved.ics\n"))
	out := runCommand(t, dir, "sh", "-c", "echo quit | cadaver --rcfile=cadaverrc "+baseURL+"ada/work/")
	if strings.Contains(out, "failed") {
		t.Errorf("cadaver reported a failure:\n%s", out)
	}
	downloaded, err := os.ReadFile(filepath.Join(dir, "back.ics")) // the server reorders the lines
	if err != nil {
		t.Fatal(err)
	}
	expectContains(t, "the event that came back", string(downloaded), "SUMMARY:Mine")
}
