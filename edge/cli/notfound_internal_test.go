package cli

import "testing"

func TestBareNameSuggestsItsNamespaces(t *testing.T) {
	t.Parallel()
	got := didYouMean("report", []string{"report.blog", "report.shop", "reports"})
	if want := " (did you mean report.blog or report.shop?)"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
