package header

import "strings"

const corsPrefix = "Access-Control-"

// ChooseCORS decides who speaks to browsers of other origins (CORS): the function, if its answer has an
// Access-Control-Allow-Origin, else the edge. ours are the fields of the edge that are to go out with the answer. A mixture of both
// would often say what no browser accepts, such as any origin together with credentials.
func ChooseCORS(answer, ours Header) {
	loser := ours
	if _, its := answer[corsPrefix+"Allow-Origin"]; !its {
		if _, any := ours[corsPrefix+"Allow-Origin"]; !any {
			return // nobody is allowed, and what the function says without it means nothing
		}
		loser = answer
	}
	for name := range loser {
		if strings.HasPrefix(name, corsPrefix) {
			delete(loser, name)
		}
	}
}
