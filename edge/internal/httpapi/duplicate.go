package httpapi

import "net/http"

// Headers of the response to a request that repeats an idempotency key.
const (
	HeaderDuplicate = "SlimFaas-Duplicate"
	HeaderCallState = "SlimFaas-Call-State" // the state of the first call
)

// MarkDuplicate says in the response that the request was a duplicate, for which nothing was stored.
func MarkDuplicate(w http.ResponseWriter) {
	w.Header()[HeaderDuplicate] = []string{"true"}
	exposeHeaders(w.Header(), HeaderDuplicate+", "+HeaderCallState)
}

// exposeHeaders lets a cross-origin script read more headers, if it may read the response.
func exposeHeaders(header http.Header, names string) {
	const expose = "Access-Control-Expose-Headers"
	if exposed := header.Get(expose); exposed != "" {
		header.Set(expose, exposed+", "+names)
	}
}
