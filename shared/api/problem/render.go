package problem

import "net/http"

// Renderer is implemented by response writers that send some problems in another format than JSON,
// for example as HTML to a browser.
type Renderer interface {
	// RenderProblem returns the body for p, and sets its Content-Type in header. If ok is false,
	// p is sent as JSON. In both cases it may add to Vary.
	RenderProblem(p Problem, header http.Header) (body []byte, ok bool)
}

// Render asks the Renderer behind w for the body of p. It follows Unwrap methods as
// http.ResponseController does. ok is false if there is no Renderer, or if it declines.
func Render(w http.ResponseWriter, p Problem) (body []byte, ok bool) {
	header := w.Header()
	for {
		switch current := w.(type) {
		case Renderer:
			return current.RenderProblem(p, header)
		case interface{ Unwrap() http.ResponseWriter }:
			w = current.Unwrap()
		default:
			return nil, false
		}
	}
}
