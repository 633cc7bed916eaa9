package httpapi

import (
	"encoding/json"
	"net/http"
	"time"
)

// StreamWriteTimeout is how long a write to a streaming response may block before the client, such as a
// sleeping laptop, is dropped.
const StreamWriteTimeout = 20 * time.Second

// WriteJSON responds with 200 and v encoded as JSON. Field names are in PascalCase, as in SlimFaas for .NET.
func WriteJSON(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	body, err := json.Marshal(v)
	if err != nil { // an encoding error is our bug; report the error instead of half a body
		http.Error(w, "encoding the response: "+err.Error(), http.StatusInternalServerError)
		return
	}
	_, _ = w.Write(body) // fails only if the caller is gone
}
