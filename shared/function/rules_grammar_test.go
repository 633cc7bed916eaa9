package function_test

import (
	"math/rand/v2"
	"os"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/function"
	"github.com/slimfaas/slimfaas/shared/testkit"
)

// parseRules returns the specification for a list of rules, and whether a rule is reported as invalid.
func parseRules(defaultVisibility, rules string) (spec function.Specification, hasWarning bool) {
	annotations := map[string]string{
		function.AnnotationDefaultVisibility: defaultVisibility, function.AnnotationPathsStartWithVisibility: rules,
	}
	spec, _ = function.Parse("f", annotations)
	return spec, len(function.Warnings("f", annotations)) > 0
}

func TestInvalidPrivateRulesFailClosed(t *testing.T) {
	t.Parallel()
	// Each key of the map lists the probed paths that its rules must make private.
	const adminOnly, adminAndSecret, allProbedPaths = "/admin/x", "/admin/x /secret", "/admin/x /secret /other"
	for want, values := range map[string][]string{
		adminOnly: {
			"Private:/admin/{id}", "Private:/admin/:id", "Private:/admin/<int:id>", "Private:/admin/[id]", "Private:/admin/$id",
			"Private:/admin/(a|b)", "Private:/admin/{a,b,c}", "Private:/admin/.+", "Private:/admin/...", "Private:/admin/%s",
			"Private:/admin/*/edit", "Private:/admin.*", "Private:^/admin$", "Private:/admin'", "- Private:/admin",
			"/admin=Private",
			"Private:https://shop.example.com/admin", "Public:/docs|Private:/admin", "Public:/docsPrivate:/admin",
			"Privat /admin",
			"/admin:Privat",
		},
		adminAndSecret: {
			"[Private:/admin, Private:/secret]", "Private:/admin|Private:/secret", "Private:/admin\tPrivate:/secret",
			"Private:/adminPrivate:/secret", "Private:/admin\u00a0Private:/secret", "Private:[/admin,/secret,/third]",
			`Private:"/admin,/secret"`, `["Private:/admin,Private:/secret"]`, "['Private:/admin', 'Private:/secret']",
		},
		allProbedPaths: {
			"Private:/{tenant}/admin", "Private:/(admin|secret)", "Private:*.php", "Private:/ad\u200bmin",
			"Private:/ad\u3164min",
			"Private:/admin?debug=1", "Private:shop.example.com/admin", "Private:https://shop.example.com", "Private:GET /admin",
			"Private:http://localhost/function/f/admin", "Private:,/admin", "/admin,:Private", "Private/admin",
			"Private：/admin", "Private:~/admin",
		},
		"": {"Public:/admin/{id}", "/admin/{id}", "Public:https://shop.example.com/admin"},
	} {
		for _, value := range values {
			_, got := parseAndListPrivatePaths(value)
			_, hasWarning := parseRules("Public", value)
			if got != want || !hasWarning {
				t.Errorf("%q makes %q private, want %q; reported: %t", value, got, want, hasWarning)
			}
		}
	}
}

func TestInvalidRuleGrantsNoAccessAndKeepsValidRules(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ defaultVisibility, rules, private, public string }{
		{"Private", "Public:/docs/{id},Public:/help", "/docs/%7Bid%7D", "/help"},
		{"Private", "Public:/docs/:id,Public:/help", "/docs/:id", "/help"},
		{"Private", "Public:/docs/.*,Public:/help", "/docs/a", "/help"},
		{"Public", "Private:/{tenant}/admin,Public:/help", "/acme/admin", "/help"},
		{"Public", "Public:/admin/help,Private:/admin/{id},Public:/", "/admin/7", "/admin/help"},
	} {
		spec, hasWarning := parseRules(c.defaultVisibility, c.rules)
		if !hasWarning || spec.PathVisibility(c.private) != function.Private ||
			spec.PathVisibility(c.public) != function.Public {
			t.Errorf("%q gives %+v; reported: %t", c.rules, spec.PathsStartWithVisibility, hasWarning)
		}
	}
}

// validRulePaths are paths that a rule must accept literally, however unusual they look.
var validRulePaths = []string{
	"/admin", "/admin/", "/api/v1/users", "admin", "api/admin", "/private", "/public/keys", "/données",
	"/管理/設定", "/प्रबंधन",
	"/a%20b", "/caf%C3%A9", "/.well-known/x", "/_next", "/~bob", "/@me", "/c++", "/v1/items:batch", "/odata/$metadata",
	"/Products('a')", "/orders;v=2", "/index.php",
}

func TestValidRulesAreLiteral(t *testing.T) {
	t.Parallel()
	for _, path := range validRulePaths {
		for keyword, oppositeVisibility := range map[string]string{"Private": "Public", "Public": "Private"} {
			spec, hasWarning := parseRules(oppositeVisibility, keyword+":"+path)
			rules := spec.PathsStartWithVisibility
			if hasWarning || len(rules) != 1 || rules[0].Path != path ||
				(rules[0].Visibility == function.Private) != (keyword == "Private") {
				t.Errorf("%s:%s gives %+v; reported: %t", keyword, path, rules, hasWarning)
			}
		}
	}
}

// After any character is inserted into valid rules, either they are still valid, or they are reported and every
// private path stays private.
func TestInsertedCharacterNeverOpensAPathWhenReported(t *testing.T) {
	testkit.SkipUnderRace(t) // CPU-heavy, and it has one goroutine
	t.Parallel()
	random := rand.New(rand.NewPCG(53, 1))
	pick := func(choices ...string) string { return choices[random.IntN(len(choices))] }
	const neverValid = "{}[]<>|\\^?#\x00\x1b\u200b\u202e\u3164：…"
	rounds, invalidCount := 5_000, 0
	if os.Getenv("SLIMFAAS_FULL") == "1" {
		rounds = 200_000
	} else if testing.Short() {
		rounds = 500
	}
	for range rounds {
		path := pick(validRulePaths...)
		rule := pick("Private:"+path, "Private="+path, "private: "+path, path+":Private", "Private:"+path+"*",
			`"Private:`+path+`"`)
		value := pick("", "Private:/secret,", "Public:/docs,") + rule + pick("", ",Private:/secret", ",Public:/docs",
			",Public:/api")
		defaultVisibility := pick("Public", "Public", "Private")
		before, hasWarning := parseRules(defaultVisibility, value)
		if hasWarning {
			continue // a quote or semicolon next to another rule
		}
		inserted := []rune{
			rune(random.IntN(0x80)), rune(random.IntN(0x80)), rune(random.IntN(0x3000)), []rune(neverValid)[random.IntN(17)],
		}[random.IntN(4)]
		runes := []rune(value)
		position := random.IntN(len(runes) + 1)
		mutated := string(runes[:position]) + string(inserted) + string(runes[position:])
		after, hasWarning := parseRules(defaultVisibility, mutated)
		if !hasWarning {
			if strings.ContainsRune(neverValid, inserted) {
				t.Fatalf("%q is not reported", mutated)
			}
			continue
		}
		invalidCount++
		for _, request := range []string{path, path + "/x", "/secret", "/other", "/docs", "/api"} {
			if before.PathVisibility(request) == function.Private && after.PathVisibility(request) != function.Private {
				t.Fatalf("%q makes %s public: %+v", mutated, request, after.PathsStartWithVisibility)
			}
		}
	}
	if invalidCount < rounds/3 {
		t.Errorf("only %d invalid lists were tried", invalidCount)
	}
}
