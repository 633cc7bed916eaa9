package install

import (
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
)

// leave ends one `up` while others go on: only what has its mark and is no part of the shared stack has to be gone.
func leave(t *testing.T, u *Up, how syscall.Signal) {
	t.Helper()
	if err := u.cmd.Process.Signal(how); err != nil {
		t.Fatal(err)
	}
	<-u.ended
	if code := u.cmd.ProcessState.ExitCode(); how == syscall.SIGINT && code != 0 {
		t.Errorf("`slimfaas up` has ended with %d after Ctrl-C:\n%s", code, u.Printed())
	}
	u.mark = ""
}

// gone waits until the edge does not know a function any more.
func gone(t *testing.T, url string) {
	t.Helper()
	status := 0
	if !until(patience, func() bool { status, _, _ = get(t.Context(), url); return status == http.StatusNotFound }) {
		t.Errorf("%s answers %d, want 404", url, status)
	}
}

// TestFoldersShareOneStack that begins with the first and ends with the last of them.
func TestFoldersShareOneStack(t *testing.T) {
	m := Machine{Command: here(t)}
	site := func(name, says string) string { return application(t, name, map[string]string{"index.html": says}) }
	shop, api, other := site("shop", "the shop"), site("api", "the api"), site("shop", "another shop")

	var first, second *Up
	var both sync.WaitGroup // at once
	both.Go(func() { first = m.Up(t, shop) })
	both.Go(func() { second = m.Up(t, api) })
	both.Wait()
	if t.Failed() {
		return
	}
	marks := []string{first.mark, second.mark}
	first.Get("/", "the shop")
	second.Get("/", "the api")
	if functions := first.slimfaas("ls"); !strings.Contains(functions, "shop") || !strings.Contains(functions, "api") {
		t.Errorf("they share no stack:\n%s", functions)
	}

	third := m.Up(t, other)
	marks = append(marks, third.mark)
	third.Get("/", "another shop")
	if third.Name != "shop-2" {
		t.Errorf("a second folder with the name shop has the name %s", third.Name)
	}
	if err := third.cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	<-third.ended
	third.mark = ""
	gone(t, third.URL+"/index.html")

	first.Async("/")
	first.Sleep()
	first.Get("/", "the shop")
	leave(t, first, syscall.SIGINT)
	gone(t, first.URL+"/index.html")
	second.Get("/", "the api")
	leave(t, second, syscall.SIGINT)
	for _, mark := range marks {
		if left := marked(mark); len(left) > 0 {
			t.Errorf("these are left: %v", left)
		}
	}
}

// TestCallsWaitForTheirFolder over the end of the whole stack.
func TestCallsWaitForTheirFolder(t *testing.T) {
	if _, err := exec.LookPath("sleep"); err != nil {
		t.Skip("there is no program sleep")
	}
	m := Machine{Command: here(t)}
	folder := application(t, "shop", map[string]string{"index.html": "the shop"})
	never := m.Up(t, folder, "sleep", "1000")
	id, _, _ := strings.Cut(never.slimfaas("call", never.Name, "/", "--async"), "\n")
	never.CtrlC()
	again := m.Up(t, folder)
	if told := again.slimfaas("calls", id, "--wait"); !strings.Contains(told, "200") {
		t.Errorf("the call that waited: %s", told)
	}
	again.CtrlC()
}

// TestAFolderBringsItsOwnEnvironment, and not that of the shell which began the stack.
func TestAFolderBringsItsOwnEnvironment(t *testing.T) {
	m := Machine{Command: here(t)}
	files := map[string]string{"one/index.html": "site one", "two/index.html": "site two"}
	command := []string{"sh", "-c", `exec slimfaas files "$SITE$SUFFIX"`}
	t.Setenv("SITE", "o")
	t.Setenv("SUFFIX", "ne")
	first := m.Up(t, application(t, "first", files), command...)
	t.Setenv("SITE", "two")
	if err := os.Unsetenv("SUFFIX"); err != nil {
		t.Fatal(err)
	}
	second := m.Up(t, application(t, "second", files), command...)
	first.Get("/", "site one")
	second.Get("/", "site two")

	// The second address that `up` prints is for programs that do not know *.localhost.
	byPath := regexp.MustCompile(`http://\S+/function/second`)
	if !until(patience, func() bool { return byPath.MatchString(second.Printed()) }) {
		t.Fatalf("there is no address below /function/:\n%s", second.Printed())
	}
	second.URL = byPath.FindString(second.Printed())
	second.Get("/", "site two")
	leave(t, second, syscall.SIGINT)
}
