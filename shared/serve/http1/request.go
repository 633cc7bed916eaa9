package http1

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"net/url"
	"strings"
)

// Body is the body of a plain message: it has come with the message, all of it.
type Body struct {
	bytes.Reader
	Bytes []byte // all of it, whatever was read
}

// of makes b the body with these bytes.
func (b *Body) of(whole []byte) *Body {
	b.Bytes = whole
	b.Reset(whole)
	return b
}

// Close implements io.Closer.
func (b *Body) Close() error { return nil }

// BodyOf a request, where it has come whole; nil: it has none, or one that is still to be read from the connection.
func BodyOf(r *http.Request) []byte { return Whole(r.Body) }

// Whole gives all of a message's body, where it has come whole; nil: there is none, or one that is still to be read from the connection.
func Whole(body io.ReadCloser) []byte {
	if body, ok := body.(*Body); ok {
		return body.Bytes
	}
	return nil
}

// ReadRequest reads the request that b begins with, and says how many bytes it has. Nil: the request is not there whole, or it is not
// plain, and http.ReadRequest has to say what it is. It is plain so far if size is not 0, which is how long it will be. What is read here
// net/http's server would read alike. A plain request keeps its connection, and has an ordinary method, one Host, no body or one with a
// length, and no field by which the two ends agree on anything about the connection. Its body is part of b.
func ReadRequest(ctx context.Context, b []byte) (r *http.Request, size int) {
	return new(Requests).Read(ctx, b)
}

// Requests reads one request after the other into the same memory. The zero Requests is ready.
type Requests struct {
	request http.Request
	place   url.URL
	body    Body
	fields  fields
}

// Read is ReadRequest. The request is valid until the next Read, and its strings are valid for ever.
func (q *Requests) Read(ctx context.Context, b []byte) (r *http.Request, size int) {
	end, lines := headEnd(b)
	if end < 0 {
		return nil, 0
	}
	line, fields := firstLine(string(b[:end])) // a copy: handlers may keep what is in it
	method, target, ok := requestLine(line)
	if !ok {
		return nil, 0
	}
	place := q.parsed(target)
	if place == nil {
		return nil, 0
	}
	header := q.fields.read(fields, lines-1, plainField)
	host, lengths := header["Host"], header["Content-Length"]
	if len(host) != 1 || len(lengths) > 1 {
		return nil, 0
	}
	delete(header, "Host")
	r = &q.request
	*r = *(&http.Request{
		Method: method, URL: place, RequestURI: target, Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Host: host[0], Header: header, Body: http.NoBody,
	}).WithContext(ctx)
	size = end + len("\r\n")
	if len(lengths) == 0 {
		return r, size
	}
	r.ContentLength = Length(lengths[0])
	if r.ContentLength > 0 {
		from := size
		size += int(r.ContentLength)
		if size > len(b) {
			return nil, size
		}
		r.Body = q.body.of(b[from:size:size])
	}
	return r, size
}

// requestLine like `GET /path HTTP/1.1`.
func requestLine(line string) (method, target string, ok bool) {
	line, ok = strings.CutSuffix(line, " HTTP/1.1")
	if !ok {
		return "", "", false
	}
	method, target, _ = strings.Cut(line, " ")
	switch method {
	case http.MethodGet, http.MethodPost, http.MethodPut, http.MethodPatch, http.MethodDelete, http.MethodOptions:
	default:
		return "", "", false // HEAD among them, whose answers are framed in a way of their own
	}
	for _, c := range []byte(target) {
		if c <= ' ' || c > '~' {
			return "", "", false
		}
	}
	return method, target, strings.HasPrefix(target, "/")
}

// parsed is url.ParseRequestURI for the target of a plain request; nil: it is none. Most targets have nothing to be decoded.
func (q *Requests) parsed(target string) *url.URL {
	path, query, mark := strings.Cut(target, "?")
	for _, c := range []byte(path) {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == '/', c == '-', c == '.', c == '_':
		default:
			place, _ := url.ParseRequestURI(target) // nil with an error
			return place
		}
	}
	q.place = url.URL{Path: path, RawQuery: query, ForceQuery: mark && query == ""}
	return &q.place
}

// plainField says whether a request with this field is plain.
func plainField(name, value string) bool {
	switch name {
	case "Connection":
		return strings.EqualFold(value, "keep-alive")
	case "Content-Length":
		return Length(value) >= 0
	case "Host":
		return plainHost(value)
	case "Transfer-Encoding", "Trailer", "Te", "Expect", "Upgrade", "Http2-Settings", "Pragma": // the last is rewritten by net/http
		return false
	}
	return true
}

// plainHost says whether a Host is a name or an address, with or without a port.
func plainHost(host string) bool {
	for _, c := range []byte(host) {
		switch {
		case 'a' <= c && c <= 'z', 'A' <= c && c <= 'Z', '0' <= c && c <= '9', c == '.', c == '-', c == ':', c == '[', c == ']':
		default:
			return false
		}
	}
	return host != ""
}
