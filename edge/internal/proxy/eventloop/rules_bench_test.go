package eventloop_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/edge/internal/httpapi"
	"github.com/slimfaas/slimfaas/edge/internal/proxy"
	"github.com/slimfaas/slimfaas/shared/httpserver/http1"
)

// BenchmarkCallWithoutIO measures all that the event loop does for a browser's call, except the system calls.
func BenchmarkCallWithoutIO(b *testing.B) {
	e := startDefaultEdge(b, true, startScriptedReplica(b, nil))
	var requests [100][]byte
	for i := range requests {
		requests[i] = fmt.Appendf(nil, "GET /function/app/items/%d?page=%[1]d HTTP/1.1\r\nHost: 127.0.0.1:30021\r\n"+
			"Connection: keep-alive\r\nUser-Agent: Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) "+
			"Chrome/140.0.0.0 Safari/537.36\r\nAccept: application/json, text/plain, */*\r\n"+
			"Accept-Encoding: gzip, deflate, br, zstd\r\nAccept-Language: en-US,en;q=0.9\r\nSec-Fetch-Site: same-origin\r\n"+
			"Sec-Fetch-Mode: cors\r\nSec-Fetch-Dest: empty\r\nReferer: https://shop.example/items\r\n"+
			"Cookie: session=%032[1]x; theme=dark\r\n\r\n", i)
	}
	response := []byte("HTTP/1.1 200 OK\r\nServer: nginx\r\nDate: Thu, 01 Jan 1970 00:00:00 GMT\r\n" +
		"Content-Type: application/json\r\nContent-Length: 64\r\nConnection: keep-alive\r\n\r\n" + strings.Repeat("x", 64))
	ctx, cancel := context.WithCancel(b.Context())
	cancel()
	var parser http1.RequestParser
	var info httpapi.RequestInfo
	var buffer []byte
	codec := proxy.NewCallCodec()
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		r, _ := parser.Read(ctx, requests[i%len(requests)])
		r.RemoteAddr = "127.0.0.2:40000"
		r = e.API.AdmitSyncCall(codec.ResetResponseWriter(), r, &info)
		call, _ := e.Calls.TryBeginCall(r, &info)
		buffer, _, _ = codec.AppendRequest(buffer[:0], r, &call)
		headerSize, _ := codec.BeginResponse(response, info.ReceivedAt)
		buffer, _, _ = codec.AppendBody(buffer[:0], response[headerSize:])
		codec.EndCall()
		e.API.EndAdmittedCall(r, &info, codec.Response.Status, codec.Response.BodyBytes, codec.Response.IsComplete)
	}
}
