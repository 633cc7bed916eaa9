package header

import "strings"

const corsPrefix = "Access-Control-"

// ResolveCORS keeps the CORS fields of only one of the two headers: the function's if it has
// Access-Control-Allow-Origin, and the edge's otherwise. Browsers would often reject a mixture, such as a
// wildcard origin together with credentials.
func ResolveCORS(fromFunction, fromEdge Header) {
	discarded := fromEdge
	if _, functionAllows := fromFunction[corsPrefix+"Allow-Origin"]; !functionAllows {
		if _, edgeAllows := fromEdge[corsPrefix+"Allow-Origin"]; !edgeAllows {
			return // without an allowed origin, the other CORS fields have no effect
		}
		discarded = fromFunction
	}
	for name := range discarded {
		if strings.HasPrefix(name, corsPrefix) {
			delete(discarded, name)
		}
	}
}
