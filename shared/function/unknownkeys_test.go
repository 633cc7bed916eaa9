package function

import (
	"fmt"
	"strings"
	"testing"
)

func TestMistypedAccessKeys(t *testing.T) {
	t.Parallel()
	const closed, untrusted, ignored, silent = "closed to external callers", "is untrusted", "is ignored", ""
	// Each case is labels as Docker reads them, separated by "|".
	for want, cases := range map[string][]string{
		closed: {
			"slimfaas.requirekey=true", "SlimFaaS/RequireKey=true", "SLIMFAAS_REQUIRE_KEY=1", "slimfaasRequireKey=ann",
			"SlimFaas/RequiredKeys=true", "SlimFaas/ReqiureKey=true", " SlimFaas/RequireKey=true", "slimfaas:require key=yes",
			"SlimFaas/RequireKey true", "SlimFaas/RequireKey: 1", `"SlimFaas/RequireKey": "true"`,
			"SlimFaas/RequireKey\u200b=true", "slimfaas.requirekey=true|SlimFaas/RequireKey=",
			"slimfaas.requirekey=true|SlimFaas/DefaultVisibility=Public",
			"SlimFaas/Visibility=Private", "SlimFaas/Visiblity=Privat", "SlimFaas/DefaultVisibility: Private",
			"SlimFaas/DefaultVisibility = Private", "slimfaas.visibility.private=true",
			"SlimFaas/PathStartsWithVisibility=Private:/admin", "SlimFaas/PathsStartWithVisibility: Private:/admin",
			"SlimFaas/TCPAllowFrom=10.0.0.0/8", "slimfaas.tcp.allow-from=internal", "SlimFaas/TcpAllowFrom: 22=10.0.0.0/8",
			"slimfaas.listen=5432/tcp", "SlimFaas.Listen=80,5432/TCP", "SlimFaas/Listen: 2222:22/tcp", "SlimFaas/Lisen=22/tpc",
		},
		untrusted: {"slimfaas.defaulttrust=untrusted", "SlimFaas/DefaultTrusted=no", "SlimFaas/DefaultTrust: Untrusted"},
		ignored: {
			"slimfaas.requirekey=false", "SlimFaas/RequireKey: false", "slimfaas.requirekey=", "SlimFaas/RequireApiKey=true",
			"slimfaas.requirekey=true|SlimFaas/RequireKey=false", "SlimFaas/Visibility=public",
			"SlimFaas/Visibility=Private|SlimFaas/DefaultVisibility=Public", "slimfaas.visibility.timeout=30",
			"SlimFaas/PathStartWithVisibility=Public:/docs", "slimfaas.tcpallowfrom=all", "slimfaas.tcpallowfrom=22=0.0.0.0/0",
			"slimfaas.listen=8080", "slimfaas.list=shop", "slimfaas.defaulttrust=Trusted", "slimfaas.enable=true", "slimfaas",
		},
		silent: {"slimfaas.io/listen=22/tcp", "slimfaas.dev/visibility=Private", "example.com/visibility=Private"},
	} {
		for _, labels := range cases {
			annotations := map[string]string{}
			for label := range strings.SplitSeq(labels, "|") {
				key, value, _ := strings.Cut(label, "=")
				annotations[key] = value
			}
			spec, problems := Parse("shop", annotations)
			isClosed := spec.PathVisibility("/") == Private
			isUntrusted := spec.DefaultTrust == Untrusted
			if isClosed != (want == closed) || isUntrusted != (want == untrusted) || len(problems) > 0 {
				t.Errorf("%q: closed %t, untrusted %t, problems %v; want %q", labels, isClosed, isUntrusted, problems, want)
			}
			warnings := strings.Join(Warnings("shop", annotations), "\n")
			if !strings.Contains(warnings, want) || (want == silent && warnings != "") {
				t.Errorf("%q: warnings %q, want %q", labels, warnings, want)
			}
		}
	}
}

func TestMistypedKeyClosesEveryEntrance(t *testing.T) {
	t.Parallel()
	spec, _ := Parse("shop", map[string]string{
		"slimfaas.requirekey": "true", AnnotationPathsStartWithVisibility: "Public:/docs",
		AnnotationSubscribeEvents: "Public:news", AnnotationSubscribeStream: "Public:orders",
		AnnotationListen: "8080,2222:22/tcp,2223:23/tcp", AnnotationTCPAllowFrom: "2222=all",
	})
	if spec.PathVisibility("/docs") != Private || spec.SubscribeEvents[0].Visibility != Private ||
		spec.SubscribeStreams[0].Visibility != Private || len(spec.TCPOptionsFor(2222).AllowFrom) > 0 {
		t.Errorf("still open to external callers: %+v", spec)
	}
	if len(spec.Listen) != 3 {
		t.Errorf("internal callers have only the ports %v", spec.Listen)
	}
}

func TestMistypedKeyOpensNoRefusedPort(t *testing.T) {
	t.Parallel()
	spec, _ := Parse("shop", map[string]string{
		"slimfaas.tcpallowfrom": "internal", AnnotationDefaultVisibility: "Private", AnnotationListen: "8080,2222/tcp",
	})
	if len(spec.Listen) != 1 {
		t.Errorf("ports %v, want only 8080", spec.Listen)
	}
}

func TestRestrictionIsTheFirstWarning(t *testing.T) {
	t.Parallel()
	annotations := map[string]string{"slimfaas.requirekey": "true", AnnotationHost: "*"}
	for i := range 2 * maxProblems {
		annotations[fmt.Sprint("SlimFaas/A", i)] = "x"
	}
	if first := Warnings("shop", annotations)[0]; !strings.Contains(first, AnnotationRequireKey) {
		t.Errorf("the first warning is %q", first)
	}
}
