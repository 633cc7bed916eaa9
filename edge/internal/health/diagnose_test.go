package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// Indexes into the Processes of healthyInstallation.
const edgeIndex, queueIndex, scalerIndex = 0, 1, 2

func healthyInstallation() *Installation {
	return &Installation{
		QueueLeader:   "q",
		LeadingScaler: "s",
		Schedules:     &wire.ScheduleReport{},
		Processes: []Process{
			{Program: Edge, Name: "e", Status: &wire.ProcessStatus{
				Version: "v2",
				Access:  &wire.AccessSettings{HasApiKeys: true},
			}},
			{Program: QueueNode, Name: "q", Status: &wire.ProcessStatus{
				Version: "v2",
				Disk:    &wire.DiskStatus{UsedPercent: 75, RejectPercent: 85},
			}},
			{Program: Scaler, Name: "s", Status: &wire.ProcessStatus{Version: "v2", ConfigWarnings: &wire.ConfigWarnings{}}},
		},
	}
}

func withAccess(access *wire.AccessSettings) func(*Installation) {
	return func(in *Installation) { in.Processes[edgeIndex].Status.Access = access }
}

// withCertificate gives the edge and the scaler a certificate that is valid for the given numbers of days
// before and after now.
func withCertificate(daysBefore, daysAfter int) func(*Installation) {
	return func(in *Installation) {
		for _, i := range []int{edgeIndex, scalerIndex} {
			in.Processes[i].Status.Certificates = []*wire.CertificateStatus{{
				Use: "internal", NotBeforeUnixMs: now.AddDate(0, 0, -daysBefore).UnixMilli(),
				NotAfterUnixMs: now.AddDate(0, 0, daysAfter).UnixMilli(),
			}}
		}
	}
}

func TestDiagnose(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		change func(*Installation)
		// wantKinds and wantUnchecked list all issues' kinds and all incomplete checks.
		wantKinds, wantUnchecked, wantText string
	}{
		"healthy": {func(*Installation) {}, "", "", "v2 on all 3 processes"},
		"different versions": {func(in *Installation) { in.Processes[queueIndex].Status.Version = "v3" },
			"version-mismatch", "", "v2: e and s. v3: q."},
		"silent scaler": {func(in *Installation) { in.Processes[scalerIndex].Status = nil },
			"", "versions scaler annotations clocks certificates permissions", "No response from s."},
		"no queue": {func(in *Installation) {
			in.Processes, in.SessionsUnknown, in.Issues = in.Processes[:1], true, Find(Input{NoQueueLeader: true}, now)
			in.StoredStateUnknown = true
		}, "no-leader", "versions scaler async calls schedules annotations disk clocks certificates permissions security",
			"No response from any queue node or any scaler."},
		"health check timed out": {func(in *Installation) { in.IssuesUnknown = true },
			"", "queue scaler functions async calls annotations disk clocks", "did not finish in time"},
		"disk near its limit": {func(in *Installation) { in.Processes[queueIndex].Status.Disk.UsedPercent = 76 },
			"disk-filling", "", "q is 76% full"},
		"disk at its limit": {func(in *Installation) { in.Processes[queueIndex].Status.Disk.Rejecting = true },
			"disk-full", "", "its limit of 85%"},
		"small clock offset": {func(in *Installation) { in.Processes[scalerIndex].ClockOffset = 4 * time.Second },
			"", "", ""},
		"local clock is the outlier": {func(in *Installation) {
			in.Processes[queueIndex].ClockOffset, in.Processes[scalerIndex].ClockOffset = time.Hour, time.Hour
		}, "clock-skew", "", "clock of e is 60m behind the others"},
		"skew that Find reports": {func(in *Installation) {
			in.Processes[queueIndex].ClockOffset = time.Hour
			in.Issues = Find(Input{QueueNodes: []Node{{Name: "q", ClockSkew: time.Hour}}}, now)
		}, "clock-skew", "", "queue node q is ahead"},
		"fresh short-lived certificate": {withCertificate(1, 6), "", "", "valid until 2026-01-07"},
		"long-lived certificate":        {withCertificate(3600, 31), "", "", ""},
		"expiring certificate": {withCertificate(345, 20), "certificate-expiring", "",
			"The internal certificate of e and s expires in 20d."},
		"expired certificate": {withCertificate(365, -1), "certificate-expired", "", "has expired"},
		"ignored annotations": {func(in *Installation) {
			in.Processes[scalerIndex].Status.ConfigWarnings = &wire.ConfigWarnings{
				Warnings: []*wire.ConfigWarning{{Job: "j", Text: "did you mean x?"}},
				Omitted:  2,
			}
		}, "ignored-annotation", "annotations", "Job j has a setting"},
		"follower is reset": {func(in *Installation) {
			in.Processes[scalerIndex].Status.ConfigWarnings.Warnings = []*wire.ConfigWarning{
				{Namespace: "staging", Kind: wire.WarningKind_WARNING_KIND_FOLLOWER_RESET},
			}
		}, "follower-reset", "", "docs/guides/sleeping-namespaces.md#gitops"},
		"follower is not ready": {func(in *Installation) {
			in.Processes[scalerIndex].Status.ConfigWarnings.Warnings = []*wire.ConfigWarning{
				{Namespace: "staging", Kind: wire.WarningKind_WARNING_KIND_FOLLOWER_UNREADY},
			}
		}, "follower-unready", "", "kubectl -n staging get pods"},
		"two scalers lack one permission": {func(in *Installation) {
			in.Processes[scalerIndex].Status.MissingPermissions = []*wire.MissingPermission{{Resource: "pods", Rule: "{…}"}}
			in.Processes = append(in.Processes, in.Processes[scalerIndex])
		}, "missing-permission", "", "ClusterRole: {…}"},
		"a namespace lacks a permission": {func(in *Installation) {
			in.Processes[scalerIndex].Status.MissingPermissions = []*wire.MissingPermission{{Namespace: "shop"}}
		}, "missing-permission", "", "a Role in that namespace"},
		"unsafe and exposed": {withAccess(&wire.AccessSettings{
			PublicData:     true,
			OpenWorkers:    true,
			UntrustedProxy: "10.0.0.9",
		}), "public-data open-workers no-api-keys no-trusted-proxy", "", "from 10.0.0.9"},
		"unsafe on loopback": {withAccess(&wire.AccessSettings{LoopbackOnly: true, PublicData: true}),
			"", "", "unsafe if exposed: public data, no API keys"},
		"on loopback behind a proxy": {withAccess(&wire.AccessSettings{
			LoopbackOnly:      true,
			HasTrustedProxies: true,
			UntrustedProxy:    "10.0.0.9",
		}), "no-api-keys", "", ""},
		"only functions' hosts behind a proxy": {withAccess(&wire.AccessSettings{
			HasTrustedProxies:       true,
			ServesOnlyFunctionHosts: true,
		}), "", "", "no API keys, which is safe if"},
		"only functions' hosts without a proxy": {withAccess(&wire.AccessSettings{ServesOnlyFunctionHosts: true}),
			"no-api-keys", "", ""},
		"invalid line in a key file": {withAccess(&wire.AccessSettings{
			HasApiKeys:      true,
			KeyFileProblems: []string{"/keys: line 2: expected a name and a key"},
		}), "invalid-key-file", "", "/keys: line 2"},
		"proxy by name": {withAccess(&wire.AccessSettings{
			HasApiKeys: true,
			ProxyNames: []*wire.ProxyName{
				{Name: "traefik", Addresses: []string{"10.0.0.1", "10.0.0.2"}},
			},
		}), "", "", "traefik is 10.0.0.1, 10.0.0.2"},
		"names without a proxy": {withAccess(&wire.AccessSettings{
			HasApiKeys: true,
			ProxyNames: []*wire.ProxyName{
				{Name: "treafik", Error: "no such host"}, {Name: "shop", ReplicaAddresses: []string{"10.0.0.3"}},
			},
		}), "unresolved-proxy unresolved-proxy", "", "treafik is not trusted"},
		"a closed Service": {func(in *Installation) {
			in.Processes[0].Status.ServiceProblems = []*wire.RoutedService{
				{Name: "shop/db", Problem: "stays closed", Remedy: "Restore its selector."},
			}
		}, "service-not-routed", "", "Service shop/db stays closed."},
		"public data with keys": {withAccess(&wire.AccessSettings{PublicData: true, HasApiKeys: true}), "", "", ""},
	} {
		in := healthyInstallation()
		c.change(in)
		results := Diagnose(in, now)
		var kinds, unchecked []string
		for _, check := range results {
			if len(check.Unchecked) > 0 {
				unchecked = append(unchecked, check.Name)
			}
			for _, issue := range check.Issues {
				kinds = append(kinds, string(issue.Kind))
				if issue.Text == "" || issue.Remedy == "" {
					t.Errorf("%s: incomplete issue %+v", name, issue)
				}
			}
		}
		if strings.Join(kinds, " ") != c.wantKinds || strings.Join(unchecked, " ") != c.wantUnchecked ||
			!strings.Contains(fmt.Sprint(results), c.wantText) {
			t.Errorf("%s: got kinds %q and unchecked %q, want %q, %q and the text %q in %v",
				name, kinds, unchecked, c.wantKinds, c.wantUnchecked, c.wantText, results)
		}
	}
}

func TestRefusalsAreNotedWithTheirCallers(t *testing.T) {
	t.Parallel()
	in := healthyInstallation()
	withAccess(&wire.AccessSettings{
		HasApiKeys:           true,
		ForwardedRefusals:    []*wire.Refusal{{Function: "api", Caller: "web"}},
		OtherAddressRefusals: []*wire.Refusal{{Function: "shop", Caller: "172.18.0.9", OwnAddress: "shop.example"}},
		PublisherRefusals:    []*wire.Refusal{{Function: "deploy", Caller: "partner", Subscription: "news"}},
	})(in)
	got := checkSecurity(in, now)
	if len(got.Issues) != 0 || len(got.Notes) != 3 {
		t.Fatalf("checkSecurity() = %+v, want three notes and no issue", got)
	}
	for _, want := range []string{
		"api has refused a request that web sent", "caller 172.18.0.9", "use shop.example", "the API key partner", "Public:news",
	} {
		if !strings.Contains(fmt.Sprint(got.Notes), want) {
			t.Errorf("notes = %v, want %q in them", got.Notes, want)
		}
	}
}

func TestHangingSubscriberIsProblemOnceEventsAreRefused(t *testing.T) {
	t.Parallel()
	for _, refusesEvents := range []bool{false, true} {
		in := healthyInstallation()
		in.Processes[0].Status.HangingSubscribers = []*wire.HangingSubscriber{
			{Function: "cache", Deliveries: 7, RefusesEvents: refusesEvents},
		}
		got := checkFunctions(in, now)
		want, other := got.Notes, got.Issues
		if refusesEvents {
			want, other = got.Issues, got.Notes
		}
		if len(want) != 1 || len(other) != 0 || !strings.HasPrefix(want[0].Text, "cache has had 7 events open") {
			t.Errorf("with refused events %t, checkFunctions() = %+v, want one entry that names cache", refusesEvents, got)
		}
	}
}

func TestNonVoterIsNotedWithoutFailingTheCheck(t *testing.T) {
	t.Parallel()
	in := healthyInstallation()
	in.NonVoters = []string{"queue-2"}
	got := checkQueue(in, now)
	if len(got.Issues) != 0 || len(got.Notes) != 1 || !strings.Contains(got.Notes[0].Text, "queue-2") {
		t.Errorf("got %+v, want only a note about queue-2", got)
	}
}

func TestDiagnoseReportsEveryKindOfFindOnce(t *testing.T) {
	t.Parallel()
	in := healthyInstallation()
	for _, kind := range KindsBySeverity {
		in.Issues = append(in.Issues, Issue{Kind: kind})
	}
	in.Schedules.Failing = []*wire.ScheduleFailure{{Job: "j"}}
	var got []Kind
	for _, check := range Diagnose(in, now) {
		for _, issue := range check.Issues {
			got = append(got, issue.Kind)
		}
	}
	slices.Sort(got)
	if want := slices.Sorted(slices.Values(KindsBySeverity)); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
