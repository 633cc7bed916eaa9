package httpapi

import "net/http"

// notImplementedMessages maps the first path segment of each unimplemented route of SlimFaas for .NET to a message
// that names an alternative.
var notImplementedMessages = map[string]string{
	"data": "This route is not implemented. Dead letters are at /dead-letters/{function} on the internal port.",
	"status-data-stream": "The data status stream is not implemented. Use GET /data/sets and GET /data/files to list " +
		"data.",
	"status-scaling-stream": "The scaling status stream is not implemented. Use GET /explain/{function} on the internal " +
		"port for the latest scaling decision.",
	"status-log-sources": "The combined log stream is not implemented. Use GET /logs/{function}?follow=true on the " +
		"internal port for one function's logs.",
	"status-logs-stream": "The combined log stream is not implemented. Use GET /logs/{function}?follow=true on the " +
		"internal port for one function's logs.",
}

func serveNotImplemented(w http.ResponseWriter, _ *http.Request, info *RequestInfo) {
	WriteNotImplemented(w, notImplementedMessages[info.Name])
}
