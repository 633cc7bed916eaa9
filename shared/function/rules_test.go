package function_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
)

// parseAndListPrivatePaths parses a value of SlimFaas/PathsStartWithVisibility and returns which of /admin/x,
// /secret and /other it makes private.
func parseAndListPrivatePaths(value string) (spec function.Specification, paths string) {
	spec, _ = function.Parse("f", map[string]string{function.AnnotationPathsStartWithVisibility: value})
	for _, path := range []string{"/admin/x", "/secret", "/other"} {
		if spec.PathVisibility(path) == function.Private {
			paths += path + " "
		}
	}
	return spec, strings.TrimSpace(paths)
}

func TestPathRuleSpellings(t *testing.T) {
	t.Parallel()
	const adminOnly, adminAndSecret, allProbedPaths = "/admin/x", "/admin/x /secret", "/admin/x /secret /other"
	for value, want := range map[string]struct {
		private string
		warns   bool
	}{
		"Private:/admin,Private:/secret":     {adminAndSecret, false},
		"Private:/admin/*":                   {adminOnly, false},
		"Private:/admin*":                    {adminOnly, false},
		"Private:/admin/**":                  {adminOnly, false},
		"Private:/admin; Private:/secret":    {adminAndSecret, false},
		"Private:/admin;Private:/secret":     {adminAndSecret, false},
		"Private:/admin /secret":             {adminAndSecret, true},
		"Private=/admin":                     {adminOnly, false},
		"Private /admin":                     {adminOnly, false},
		"/admin:Private":                     {adminOnly, false},
		"\"Private:/admin\"":                 {adminOnly, false},
		"'Private:/admin','Private:/secret'": {adminAndSecret, false},
		"[\"Private:/admin\"]":               {adminOnly, false},
		"Private:/admin\nPrivate:/secret\n":  {adminAndSecret, false},
		"1:/admin":                           {adminOnly, false},
		"Privat:/admin":                      {adminOnly, true},
		"Private:^/admin":                    {adminOnly, true},
		"Public:/admin /other":               {"/admin/x /other", true},
		"Private":                            {allProbedPaths, true},
		"Private:":                           {allProbedPaths, true},
		"Private:*":                          {allProbedPaths, true},
		"Private:/*":                         {allProbedPaths, false},
		"Private:/":                          {allProbedPaths, false},
		"/admin,Public:":                     {"", true},
		"Private:/admin,/secret":             {adminAndSecret, true},
		"Private:/x, /admin, /secret*":       {adminAndSecret, true},
		"private=/admin;/secret":             {adminAndSecret, true},
		"Private:admin,secret":               {adminAndSecret, true},
		"Private:/secret,/admin/{id}":        {adminAndSecret, true},
		"Private:/admin/{id},/secret":        {adminAndSecret, true},
		"Privat:/admin,/secret":              {adminAndSecret, true},
		"/admin:Private,/secret":             {adminAndSecret, true},
		"/secret,/x,/admin:Private":          {adminAndSecret, true},
		"/secret,/admin Private":             {adminAndSecret, true},
		"/secret,Private:/admin":             {adminOnly, false},
		"Private:/admin,Public:/x,/secret":   {adminOnly, false},
		"Private:/admin;v=1":                 {"", false},
	} {
		_, got := parseAndListPrivatePaths(value)
		warned := len(function.Warnings("f", map[string]string{function.AnnotationPathsStartWithVisibility: value})) > 0
		if got != want.private || warned != want.warns {
			t.Errorf("%q makes %q private, warns: %t; want %q, %t", value, got, warned, want.private, want.warns)
		}
	}
}

func TestPrivateRuleAppliesInEverySpelling(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 39))
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	for range 3_000 {
		var items []string
		for _, rule := range []string{"/a", "/admin", "/b"}[random.IntN(2):] {
			keyword := pick("Private", "private", "PRIVATE", "Privat", "Prviate", "1")
			quote := pick("", "", `"`, "'")
			item := quote + keyword + pick(":", ":", " : ", "=", ": ") + rule + pick("", "", "/", "*", "/*") + quote
			if !strings.HasPrefix(keyword, "P") && !strings.HasPrefix(keyword, "p") || strings.HasPrefix(keyword, "Prv") ||
				keyword == "Privat" {
				item = quote + keyword + ":" + rule + quote // numbers and misspelled keywords are recognized only before a colon
			}
			items = append(items, item)
		}
		value := pick("", "\ufeff", " ",
			"\n") + strings.Join(items, pick(",", ", ", ";", "; ", "\n", "\r\n", " ,\n")) + pick("", ",", "\r\n", ";")
		if _, paths := parseAndListPrivatePaths(value); !strings.Contains(paths, "/admin/x") {
			t.Fatalf("%q leaves /admin public; private paths: %q", value, paths)
		}
	}
}

func TestPublicSubscriptionAfterPrivateOneIsReported(t *testing.T) {
	t.Parallel()
	for _, key := range []string{function.AnnotationSubscribeEvents, function.AnnotationSubscribeStream} {
		for _, c := range []struct {
			list, defaultVisibility string
			wantWarnings            int
		}{
			{"Private:paid,refunded", "Public", 1},
			{"Private:paid,refunded", "Private", 0},
			{"Private:paid,Public:sent,refunded", "Public", 0},
			{"refunded,Private:paid", "Public", 0},
		} {
			got := function.Warnings("f", map[string]string{key: c.list, "SlimFaas/DefaultVisibility": c.defaultVisibility})
			if len(got) != c.wantWarnings {
				t.Errorf("%s: %s, %s by default: warnings = %q, want %d", key, c.list, c.defaultVisibility, got, c.wantWarnings)
			}
		}
	}
}

func FuzzPathRules(f *testing.F) {
	f.Add("Private:/admin,Public:/x")
	f.Fuzz(func(t *testing.T, value string) {
		if spec, _ := parseAndListPrivatePaths("Private:/admin," + value); spec.PathVisibility(
			"/admin/x") != function.Private {
			t.Errorf("%q overrides the first, private rule", value)
		}
	})
}

func TestUnclearRuleMakesSubscriptionsPrivate(t *testing.T) {
	t.Parallel()
	spec, _ := function.Parse("shop", map[string]string{
		function.AnnotationPathsStartWithVisibility: "Private:/*/admin",
		function.AnnotationSubscribeEvents:          "news", function.AnnotationSubscribeStream: "Public:orders",
	})
	if spec.SubscribeEvents[0].Visibility != function.Private ||
		spec.SubscribeStreams[0].Visibility != function.Private {
		t.Errorf("subscriptions %v and %v", spec.SubscribeEvents, spec.SubscribeStreams)
	}
}
