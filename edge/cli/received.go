package cli

import "encoding/json"

// receivedJSON decodes a response into target and keeps its text, so that --json also prints the fields of a newer
// release.
type receivedJSON struct {
	target any
	text   json.RawMessage
}

func (r *receivedJSON) UnmarshalJSON(text []byte) error {
	r.text = append(r.text[:0], text...)
	return json.Unmarshal(text, r.target)
}
