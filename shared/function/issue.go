package function

// IssueKind identifies a type of issue, such as "crashing". docs/reference/diagnostics.md lists the kinds.
type IssueKind string

// Severity is how serious an issue is. It is "bad" if callers are affected.
type Severity string

// Issue is one health problem. Its texts never include an elapsed time that keeps changing, because the
// dashboard shows them in a region where a screen reader announces every change.
type Issue struct {
	Kind     IssueKind `json:"Kind"`
	Severity Severity  `json:"Tone"`
	Function string    `json:"Function,omitempty"`
	Job      string    `json:"Job,omitempty"`
	// Text describes the problem, Reason its cause, and Remedy what an operator can do. All are complete
	// sentences.
	Text   string `json:"Text"`
	Reason string `json:"Why"`
	Remedy string `json:"Do"`
	// StallCause is set if the function has completed no due async call within its attempt timeout.
	StallCause string `json:"-"`

	// The edge needs these to merge the issues of one kind. They are not sent.
	DeadLetterCount uint64 `json:"-"`
	Helper          string `json:"-"`
	StartTimedOut   bool   `json:"-"`
}

// Check is the result of one of the checks of `slimfaas doctor`.
type Check struct {
	Name string `json:"Name"`
	// Summary says in a few words what was found to be in order. It applies only if there are no Issues.
	Summary string `json:"Summary"`
	// Unchecked has a sentence for each part of the check that could not be made.
	Unchecked []string `json:"Unchecked,omitempty"`
	Issues    []Issue  `json:"Troubles,omitempty"`
	Notes     []Issue  `json:"Notes,omitempty"` // they do not fail the check
}
