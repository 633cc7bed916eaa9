package openapi

import "strings"

func (s *stack) exerciseStreams() {
	const stream, subscription = "/data/streams/orders", "/data/streams/orders/functions/shop"
	s.expectText(`"Active":true`, "GET "+subscription)
	s.expect(200, "GET "+stream+"/metadata") // empty, so with null fields
	message := s.expect(202, "POST /publish-stream/orders/hello/you text").header.Get("Location")
	s.expect(400, "POST /publish-stream/a%20b/hello/you text")
	s.expectText(`"Lag":0`, "GET "+subscription)
	s.expectText(`"Functions":[{`, "GET /data/streams?prefix=or&details=true&limit=10")
	s.expect(400, "GET /data/streams?limit=0")
	s.expect(200, "GET "+stream+"/metadata?details=true")
	s.expect(404, "GET /data/streams/unknown/metadata")
	s.expect(200, "GET "+stream)
	s.expect(200, "GET "+stream+"/messages?limit=1")
	s.expect(200, "GET "+message)
	s.expect(200, "GET "+message+"/body")
	for _, path := range []string{
		"/data/streams", stream, stream + "/metadata", stream + "/messages", stream + "/functions", subscription,
		message, message + "/body",
	} {
		s.expect(200, "HEAD "+path)
	}
	s.expect(206, "GET "+message+"/body", "Range: bytes=1-2")
	s.expect(416, "GET "+message+"/body", "Range: bytes=100-")
	s.expect(200, "GET "+stream+"/functions")
	s.expect(200, "GET "+subscription+"/replay?from=1h")
	s.expect(200, "HEAD "+subscription+"/replay?from=1h")
	s.expect(200, "POST "+subscription+"/replay?from=1h")
	s.expect(400, "POST "+subscription+"/replay?from=soon")

	const scratch = "/data/streams/scratch"
	deleted := s.expect(202, "POST "+scratch+" text").header.Get("Location")
	s.expect(204, "POST "+scratch+"/functions/shop")
	s.expect(204, "DELETE "+scratch+"/functions/shop")
	s.expect(204, "DELETE "+scratch)
	s.expect(202, "POST "+scratch+" text")
	s.expect(410, "GET "+scratch+"/messages?after="+deleted[strings.LastIndexByte(deleted, '/')+1:])
}
