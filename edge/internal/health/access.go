package health

import (
	"cmp"
	"slices"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// keyFileIssues reports the lines of key files that the edges skip, and the files that they cannot read.
func keyFileIssues(edges []Process) (issues []Issue) {
	var problems []string
	for _, edge := range edges {
		problems = append(problems, edge.Status.GetAccess().GetKeyFileProblems()...)
	}
	slices.Sort(problems)
	for _, problem := range slices.Compact(problems) {
		issues = append(issues, Issue{
			Kind:     InvalidKeyFile,
			Severity: Warning,
			Text:     "A key file has a problem: " + problem + ".",
			Reason:   "Only the keys on valid lines are accepted. Other callers get 401.",
			Remedy:   "Correct the file, or delete the line. The edges reload it within 4 seconds.",
		})
	}
	return issues
}

// refusalsOf returns one refusal for each function in a list of the edges' access settings, sorted by function. Any
// visitor can cause a refusal, so it is only worth a note.
func refusalsOf(edges []Process, list func(*wire.AccessSettings) []*wire.Refusal) (refusals []*wire.Refusal) {
	for _, edge := range edges {
		refusals = append(refusals, list(edge.Status.GetAccess())...)
	}
	slices.SortStableFunc(refusals, func(a, b *wire.Refusal) int { return cmp.Compare(a.GetFunction(), b.GetFunction()) })
	return slices.CompactFunc(refusals, func(a, b *wire.Refusal) bool { return a.GetFunction() == b.GetFunction() })
}

// forwardedCallNotes reports the functions that have refused a replica because its request had X-Forwarded-For.
func forwardedCallNotes(edges []Process) (notes []Issue) {
	for _, refusal := range refusalsOf(edges, (*wire.AccessSettings).GetForwardedRefusals) {
		name, caller := refusal.GetFunction(), refusal.GetCaller()
		notes = append(notes, Issue{
			Kind:     ForwardedCallRefused,
			Severity: Note,
			Function: name,
			Text:     "In the last 24 hours, " + name + " has refused a request that " + caller + " sent with X-Forwarded-For.",
			Reason: "With that header, a function's request counts as its visitor's. It passes no Private: rule, and " +
				"needs the key that SlimFaas/RequireKey asks for.",
			Remedy: "If " + caller + " makes this call for itself, as in server-side rendering, let it drop " +
				"X-Forwarded-For. If it only relays visitors, the rule has done its job.",
		})
	}
	return notes
}

// otherAddressNotes reports the functions that have refused external callers outside their own address.
func otherAddressNotes(edges []Process) (notes []Issue) {
	for _, refusal := range refusalsOf(edges, (*wire.AccessSettings).GetOtherAddressRefusals) {
		name := refusal.GetFunction()
		notes = append(notes, Issue{
			Kind:     CalledAtOtherAddress,
			Severity: Note,
			Function: name,
			Text: "In the last 24 hours, " + name + " has refused the external caller " + refusal.GetCaller() +
				", who did not use its own address.",
			Reason: "A function with a host name or a routed Service serves external callers only there.",
			Remedy: "If the caller is yours, let it use " + cmp.Or(refusal.GetOwnAddress(), "that address") +
				", or a port that you give the function with SlimFaas/Listen. For async calls, set SlimFaas/AsyncPaths. " +
				"To keep /function and /async-function, set SlimFaas/RequireKey and give the caller a key.",
		})
	}
	return notes
}

// publisherNotes reports the functions whose keys or host name have kept an event or a stream message from them.
func publisherNotes(edges []Process) (notes []Issue) {
	for _, refusal := range refusalsOf(edges, (*wire.AccessSettings).GetPublisherRefusals) {
		name, subscription, publisher := refusal.GetFunction(), refusal.GetSubscription(), "without an API key"
		if refusal.GetCaller() != "" {
			publisher = "with the API key " + refusal.GetCaller()
		}
		notes = append(notes, Issue{
			Kind:     PublisherRefused,
			Severity: Note,
			Function: name,
			Text: "In the last 24 hours, " + name + " has refused an event or message of " + subscription +
				" from a publisher " + publisher + ".",
			Reason: "A subscription without a prefix follows the function's SlimFaas/RequireKey. With only SlimFaas/Host, " +
				"it refuses external publishers that have no key.",
			Remedy: "If the publisher is yours, give it a key that the function accepts, or subscribe to Public:" +
				subscription + " to admit everyone. Refused stream messages are dead letters, which you can then redrive.",
		})
	}
	return notes
}
