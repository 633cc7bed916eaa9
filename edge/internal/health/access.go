package health

import (
	"slices"

	"github.com/slimfaas/slimfaas/shared/wire"
)

// reportedByEdges returns the distinct entries of a list in the edges' access settings, sorted.
func reportedByEdges(edges []Process, list func(*wire.AccessSettings) []string) (entries []string) {
	for _, edge := range edges {
		entries = append(entries, list(edge.Status.GetAccess())...)
	}
	slices.Sort(entries)
	return slices.Compact(entries)
}

// relayIssues reports the functions whose private paths or keys do not stop the requests that a replica relays.
func relayIssues(edges []Process) (issues []Issue) {
	for _, name := range reportedByEdges(edges, (*wire.AccessSettings).GetRelayedPastRules) {
		issues = append(issues, Issue{
			Kind:     RelayBypassesRule,
			Severity: Warning,
			Function: name,
			Text:     "Another function relays requests past a private path or the API key of " + name + ".",
			Reason: "That function is an internal caller, so the rule stops only browsers. " +
				"Any other client that can call it gets through.",
			Remedy: "Move SlimFaas/PathsStartWithVisibility and SlimFaas/RequireKey to the frontend, and give " + name +
				" SlimFaas/DefaultVisibility: Private.",
		})
	}
	return issues
}

// keyFileIssues reports the lines of key files that the edges skip, and the files that they cannot read.
func keyFileIssues(edges []Process) (issues []Issue) {
	for _, problem := range reportedByEdges(edges, (*wire.AccessSettings).GetKeyFileProblems) {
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

// otherAddressNotes reports the functions that have refused external callers outside their own address. Any visitor can
// cause that, so it does not fail the check.
func otherAddressNotes(edges []Process) (notes []Issue) {
	for _, name := range reportedByEdges(edges, (*wire.AccessSettings).GetCalledAtOtherAddress) {
		notes = append(notes, Issue{
			Kind:     CalledAtOtherAddress,
			Severity: Note,
			Function: name,
			Text:     "In the last 24 hours, " + name + " has refused an external caller who did not use its own address.",
			Reason:   "A function with a host name or a routed Service serves external callers only there.",
			Remedy: "If the caller is yours, let it use that address. For async calls there, set SlimFaas/AsyncPaths. " +
				"To keep /function and /async-function, set SlimFaas/RequireKey and give the caller a key.",
		})
	}
	return notes
}
