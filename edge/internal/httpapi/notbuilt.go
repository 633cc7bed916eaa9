package httpapi

import "net/http"

// notImplementedMessages maps the first path segment of each unimplemented route of SlimFaas for .NET to a message
// that names an alternative.
var notImplementedMessages = map[string]string{
	"data": "Dead letters are at /dead-letters/{function} of the internal port. " +
		"Durable streams of events are not built yet.",
	"publish-stream": "Durable streams of events are not built yet. POST /publish-event/{event} reaches every replica " +
		"that is ready, " +
		"and POST /async-function/{function} is kept until it is done.",
	"status-data-stream": "The stream of lists of data is not built yet. " +
		"GET /data/sets and GET /data/files have the lists.",
	"status-scaling-stream": "The stream of scaling decisions is not built yet. " +
		"GET /explain/{function} of the internal port has the latest one.",
	"status-log-sources": "The stream of all logs is not built yet. GET /logs/{function}?follow=true of the " +
		"internal port shows what one function prints.",
	"status-logs-stream": "The stream of all logs is not built yet. GET /logs/{function}?follow=true of the " +
		"internal port shows what one function prints.",
}

func serveNotImplemented(w http.ResponseWriter, _ *http.Request, info *RequestInfo) {
	WriteNotImplemented(w, notImplementedMessages[info.Name])
}
