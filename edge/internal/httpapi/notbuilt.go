package httpapi

import "net/http"

// notBuilt maps a route's first segment to a text about an upstream feature that is not built yet.
// The text says what to use meanwhile.
var notBuilt = map[string]string{
	"data": "The store for sets and files is not built yet. Until it is, keep data in a database or an object store of your own. " +
		"Dead letters are at /dead-letters/{function} of the internal port.",
	"publish-stream": "Durable streams of events are not built yet. POST /publish-event/{event} reaches every replica that is ready, " +
		"and POST /async-function/{function} is kept until it is done.",
	"status-data-stream":    "The store for sets and files is not built yet, so there is nothing to follow.",
	"status-scaling-stream": "The stream of scaling decisions is not built yet. GET /explain/{function} of the internal port has the latest one.",
	"status-log-sources":    "The stream of all logs is not built yet. GET /logs/{function}?follow=true of the internal port shows what one function prints.",
	"status-logs-stream":    "The stream of all logs is not built yet. GET /logs/{function}?follow=true of the internal port shows what one function prints.",
}

func sayNotBuilt(w http.ResponseWriter, _ *http.Request, in *Request) {
	NotImplemented(w, notBuilt[in.Name])
}
