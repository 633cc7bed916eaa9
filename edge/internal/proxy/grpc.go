package proxy

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/upstream"
)

// isGRPC reports whether r is a gRPC call. Such a call needs HTTP/2 end to end, with trailers and
// full duplex. The variants over HTTP/1 (gRPC-Web, Connect) need nothing special.
func isGRPC(r *http.Request) bool {
	const media = "application/grpc"
	if r.ProtoMajor != 2 {
		return false
	}
	kind := r.Header.Get("Content-Type")
	return strings.HasPrefix(kind, media) && !strings.HasPrefix(kind[len(media):], "-web")
}

// grpc forwards a gRPC call.
func (f *Forwarder) grpc(w http.ResponseWriter, r *http.Request, x *exchange) {
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	defer x.await(cancel)()
	resp, err := f.called(ctx, r, x)
	if err == nil {
		defer resp.Body.Close()
		err = x.answered(resp.Header)
	}
	if err != nil {
		f.refused(w, x, x.reason(ctx, err))
		return
	}
	if err := f.relay(w, resp, func() int { return 0 }); err != nil {
		x.abort(err)
	}
}

// called sends the call to the exchange's replica, and to another replica if connecting fails.
func (f *Forwarder) called(ctx context.Context, r *http.Request, x *exchange) (*http.Response, error) {
	fields := http.Header{"User-Agent": {""}} // none, instead of Go's own
	x.fields(func(name, value string) {
		if name == "User-Agent" {
			fields[name] = nil
		}
		fields[name] = append(fields[name], value)
	})
	for {
		x.lease.Connected(true) // do not make others wait for the answer: net/http does not report the connect
		path := x.Path
		if strings.HasPrefix(path, "//") { // net/url takes what follows // for a host
			path = "//" + x.lease.Address + path
		}
		out := (&http.Request{
			Method: r.Method, URL: &url.URL{Scheme: "http", Host: x.lease.Address, Opaque: path, RawQuery: x.Query, ForceQuery: x.Mark}, Host: x.host(),
			// Without a Body, net/http may send the request twice.
			Proto: "HTTP/2.0", ProtoMajor: 2, Header: fields, ContentLength: r.ContentLength, Body: emptyBody{},
		}).WithContext(ctx)
		if x.body != nil {
			out.Body = x.reading(r.Body)
		}
		resp, err := f.by.GRPC(out)
		var dialing *upstream.DialError
		if err == nil || ctx.Err() != nil || !errors.As(err, &dialing) || x.read.Load() > 0 {
			return resp, err //nolint:wrapcheck // the caller of the function is told in our words
		}
		if err := x.another(dialing, dialing.Timeout()); err != nil {
			return nil, err
		}
	}
}
