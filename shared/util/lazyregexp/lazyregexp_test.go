package lazyregexp

import "testing"

func panics(f func()) (hasPanicked bool) {
	defer func() { hasPanicked = recover() != nil }()
	f()
	return false
}

func TestPatternIsCompiledOnFirstUse(t *testing.T) {
	invalid := newRegexp(`(`)
	if !panics(func() { invalid.MatchString("") }) {
		t.Error("the first use of an invalid pattern did not panic")
	}
	if got := newRegexp(`\d+`).FindString("port 80"); got != "80" {
		t.Errorf("FindString = %q, want %q", got, "80")
	}
}

func TestInvalidPatternFailsEveryTest(t *testing.T) {
	if !panics(func() { MustCompile(`(`) }) {
		t.Error("MustCompile of an invalid pattern did not panic in a test")
	}
}
