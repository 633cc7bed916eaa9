package procstatus

// NameRelease is the response to DELETE /names/{function}.
type NameRelease struct {
	Released bool   `json:"Released"`
	Project  string `json:"Project"`
}
