package httpapi

import "net/http"

// Headers of the response to a request that repeats an idempotency key.
const (
	HeaderDuplicate = "SlimFaas-Duplicate"
	HeaderCallState = "SlimFaas-Call-State" // the state of the first call
)

// MarkDuplicate says in the response that the request was a duplicate, for which nothing was stored.
func MarkDuplicate(w http.ResponseWriter) {
	const expose = "Access-Control-Expose-Headers"
	header := w.Header()
	header[HeaderDuplicate] = []string{"true"}
	if exposed := header.Get(expose); exposed != "" {
		header.Set(expose, exposed+", "+HeaderDuplicate+", "+HeaderCallState)
	}
}
