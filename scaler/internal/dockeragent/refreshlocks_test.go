package dockeragent

import "testing"

func TestOnlyWaitingRefreshMakesAnotherUnnecessary(t *testing.T) {
	t.Parallel()
	locks := newRefreshLocks()
	expect := func(when, id string, want bool) {
		t.Helper()
		if got := locks.addWaiter(id); got != want {
			t.Errorf("%s, addWaiter(%q) = %t, want %t", when, id, got, want)
		}
	}
	expect("at first", "shop", true)
	expect("while a refresh of shop waits", "shop", false)
	expect("while a refresh of shop waits", "wiki", true)
	release := locks.acquire("shop")
	defer release()
	expect("during the inspection", "shop", true)
}
