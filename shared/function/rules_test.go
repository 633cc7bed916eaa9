package function_test

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
)

// privatePaths parses a value of SlimFaas/PathsStartWithVisibility and returns which of /admin/x, /secret and
// /other it makes private.
func privatePaths(value string) (spec function.Specification, paths string) {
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
	const admin, both, all = "/admin/x", "/admin/x /secret", "/admin/x /secret /other"
	for value, want := range map[string]struct {
		private string
		warns   bool
	}{
		"Private:/admin,Private:/secret":     {both, false},
		"Private:/admin/*":                   {admin, false},
		"Private:/admin*":                    {admin, false},
		"Private:/admin/**":                  {admin, false},
		"Private:/admin; Private:/secret":    {both, false},
		"Private:/admin;Private:/secret":     {both, false},
		"Private:/admin /secret":             {both, true},
		"Private=/admin":                     {admin, false},
		"Private /admin":                     {admin, false},
		"/admin:Private":                     {admin, false},
		"\"Private:/admin\"":                 {admin, false},
		"'Private:/admin','Private:/secret'": {both, false},
		"[\"Private:/admin\"]":               {admin, false},
		"Private:/admin\nPrivate:/secret\n":  {both, false},
		"1:/admin":                           {admin, false},
		"Privat:/admin":                      {admin, true},
		"Private:^/admin":                    {admin, true},
		"Public:/admin /other":               {"/admin/x /other", true},
		"Private":                            {all, true},
		"Private:":                           {all, true},
		"Private:*":                          {all, true},
		"Private:/*":                         {all, false},
		"Private:/":                          {all, false},
		"/admin,Public:":                     {"", true},
		"Private:/admin;v=1":                 {"", false},
	} {
		_, got := privatePaths(value)
		warned := len(function.Warnings("f", map[string]string{function.AnnotationPathsStartWithVisibility: value})) > 0
		if got != want.private || warned != want.warns {
			t.Errorf("%q makes %q private, warns: %t; want %q, %t", value, got, warned, want.private, want.warns)
		}
	}
}

func TestPrivateRuleAppliesInEverySpelling(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 39))
	pick := func(all ...string) string { return all[random.IntN(len(all))] }
	for range 3_000 {
		var items []string
		for _, rule := range []string{"/a", "/admin", "/b"}[random.IntN(2):] {
			word := pick("Private", "private", "PRIVATE", "Privat", "Prviate", "1")
			quote := pick("", "", `"`, "'")
			item := quote + word + pick(":", ":", " : ", "=", ": ") + rule + pick("", "", "/", "*", "/*") + quote
			if !strings.HasPrefix(word, "P") && !strings.HasPrefix(word, "p") || strings.HasPrefix(word, "Prv") ||
				word == "Privat" {
				item = quote + word + ":" + rule + quote // numbers and misspelled keywords are recognized only before a colon
			}
			items = append(items, item)
		}
		value := pick("", "\ufeff", " ",
			"\n") + strings.Join(items, pick(",", ", ", ";", "; ", "\n", "\r\n", " ,\n")) + pick("", ",", "\r\n", ";")
		if _, paths := privatePaths(value); !strings.Contains(paths, "/admin/x") {
			t.Fatalf("%q leaves /admin public; private paths: %q", value, paths)
		}
	}
}

func FuzzPathRules(f *testing.F) {
	f.Add("Private:/admin,Public:/x")
	f.Fuzz(func(t *testing.T, value string) {
		if spec, _ := privatePaths("Private:/admin," + value); spec.PathVisibility("/admin/x") != function.Private {
			t.Errorf("%q overrides the first, private rule", value)
		}
	})
}
