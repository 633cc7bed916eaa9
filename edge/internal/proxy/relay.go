package proxy

import (
	"errors"
	"io"
	"maps"
	"net/http"
	"strings"

	"github.com/slimfaas/slimfaas/edge/internal/proxy/header"
	"github.com/slimfaas/slimfaas/shared/httpserver/http1"
)

// relayResponse streams a response and its trailers to the caller. It flushes whenever bufferedBytes reports
// that no more bytes from the function are waiting.
func (f *Forwarder) relayResponse(
	w http.ResponseWriter, x *exchange, resp *http.Response, bufferedBytes func() int,
) error {
	w = f.liftDefaultTimeoutForGRPC(w, x, resp)
	declaredTrailerCount := len(resp.Trailer)
	if bodyWritten, err := writeHeaderAndBufferedBody(w, resp); bodyWritten {
		return err
	}
	if err := f.relayBody(w, x, resp, bufferedBytes); err != nil {
		return err
	}
	if len(resp.Trailer) == 0 {
		return nil
	}
	if err := flush(w); err != nil { // otherwise a short body gets a Content-Length and no trailers
		return err
	}
	for name, values := range resp.Trailer {
		if len(values) == 0 {
			continue // declared but not sent; an empty trailer would keep an HTTP/2 response from ending
		}
		if len(resp.Trailer) != declaredTrailerCount {
			name = http.TrailerPrefix + name
		}
		w.Header()[name] = values
	}
	return nil
}

// writeHeaderAndBufferedBody writes the response header, and the body too if it is fully buffered.
// bodyWritten is false if the body still has to be streamed.
func writeHeaderAndBufferedBody(w http.ResponseWriter, resp *http.Response) (bodyWritten bool, err error) {
	outHeader, connectionTokens := w.Header(), resp.Header["Connection"]
	for name, values := range resp.Header {
		if header.IsHopByHop(name) || header.ContainsToken(connectionTokens, name) {
			continue
		}
		if existing := outHeader[name]; len(existing) > 0 {
			values = append(existing[:len(existing):len(existing)], values...)
		}
		outHeader[name] = values
	}
	if resp.StatusCode == http.StatusNotModified {
		keepRepresentationFields(outHeader)
	}
	if _, hasType := outHeader["Content-Type"]; !hasType {
		outHeader["Content-Type"] = nil // prevents content sniffing by net/http
	}
	for name := range resp.Trailer {
		outHeader.Add("Trailer", name)
	}
	if dw, ok := w.(*deadlineWriter); ok && resp.ContentLength >= 0 && resp.ContentLength <= maxBufferedBodyBytes {
		dw.skipDeadline = true
	}
	w.WriteHeader(resp.StatusCode)
	body := http1.BufferedBody(resp.Body)
	if body == nil {
		return resp.Body == http.NoBody, nil
	}
	_, err = w.Write(body)
	return true, err
}

// keepRepresentationFields keeps the HTTP/1 servers from removing Content-Type and Content-Length from a 304
// response. They look only for the canonical names.
func keepRepresentationFields(outHeader http.Header) {
	for _, name := range []string{"Content-Type", "Content-Length"} {
		if values, ok := outHeader[name]; ok {
			outHeader[strings.ToLower(name)] = values
			delete(outHeader, name)
		}
	}
}

// relayRequiredUpgrade passes on the Upgrade field of a 426 response, which names the protocols that the caller must
// offer (RFC 9110 §15.5.22). HTTP/2 forbids the field.
func relayRequiredUpgrade(w http.ResponseWriter, r *http.Request, resp *http.Response) {
	if resp.StatusCode != http.StatusUpgradeRequired || r.ProtoMajor != 1 || resp.Header["Upgrade"] == nil {
		return
	}
	outHeader := w.Header()
	outHeader["Upgrade"] = resp.Header["Upgrade"]
	if r.ProtoMinor > 0 && outHeader["Connection"] == nil {
		outHeader["Connection"] = []string{"Upgrade"}
	}
}

func (f *Forwarder) relayBody(w http.ResponseWriter, x *exchange, resp *http.Response, bufferedBytes func() int) error {
	if bufferedBytes() == 0 {
		if err := flush(w); err != nil {
			return err
		}
	}
	pooledBuffer := f.buffers.get()
	defer f.buffers.put(pooledBuffer)
	buffer := *pooledBuffer
	for remainingBytes := resp.ContentLength; ; {
		n, err := resp.Body.Read(buffer)
		if n > 0 {
			x.recordActivity()
			if remainingBytes > 0 {
				remainingBytes -= int64(n)
			}
			if remainingBytes == 0 {
				if err := x.awaitAcknowledgedUpload(); err != nil {
					return err
				}
			}
			if _, err := w.Write(buffer[:n]); err != nil {
				return err
			}
			// A read returns all chunks that have arrived. What is still buffered may be only chunk framing.
			if err == nil && remainingBytes != 0 && (len(resp.TransferEncoding) > 0 || bufferedBytes() == 0) {
				if err := flush(w); err != nil {
					return err
				}
			}
		}
		if err == io.EOF { // Read returns io.EOF unwrapped
			return nil
		}
		if err != nil {
			return errors.Join(errResponseTruncated, err)
		}
	}
}

func flush(w http.ResponseWriter) error {
	if dw, ok := w.(*deadlineWriter); ok {
		dw.setDeadline()
		return dw.controller().Flush()
	}
	return http.NewResponseController(w).Flush()
}

// relayInformational passes an informational (1xx) response on to the caller.
func relayInformational(w http.ResponseWriter, r *http.Request, informational *http.Response) {
	if informational.StatusCode == http.StatusContinue || !r.ProtoAtLeast(1, 1) {
		return // 100 Continue was not requested; an HTTP/1.0 caller would take any 1xx as final (RFC 9110 §15.2)
	}
	outHeader := w.Header()
	savedHeader := outHeader.Clone()
	for name, values := range informational.Header {
		if !header.IsHopByHop(name) && !header.IsReserved(name) {
			outHeader[name] = values
		}
	}
	w.WriteHeader(informational.StatusCode)
	clear(outHeader)
	maps.Copy(outHeader, savedHeader)
}
