package harness

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"github.com/gorilla/websocket"
)

// PartnerAPIKey is the secret of the API key named "partner". In tests, external workers authenticate with it.
const PartnerAPIKey = "partner-0123456789abcdef"

// ExternalIP is a loopback address that counts as external when EDGE_INTERNAL_CIDRS is 127.0.0.1.
var ExternalIP = net.IPv4(127, 0, 0, 2)

// DialWebSocket attempts a WebSocket upgrade and returns the response status. The connection is nil unless
// the status is 101.
func (w WorkerCluster) DialWebSocket(url string, sourceIP net.IP, header http.Header) (*websocket.Conn, int) {
	w.T.Helper()
	dialer := websocket.Dialer{NetDialContext: (&net.Dialer{LocalAddr: &net.TCPAddr{IP: sourceIP}}).DialContext}
	// The WebSocket library closes resp.Body.
	ws, resp, err := dialer.DialContext(w.T.Context(), url, header)
	if resp == nil {
		w.T.Fatal(err)
	}
	if ws != nil {
		w.T.Cleanup(func() { _ = ws.Close() })
		Must(w.T, ws.SetReadDeadline(time.Now().Add(WorkerTimeout)))
	}
	return ws, resp.StatusCode
}

// SendAndReceive sends text, unless it is empty, and returns the next message. If the edge closes the
// connection, it returns "closed" and the close code.
func SendAndReceive(ws *websocket.Conn, text string) string {
	if text != "" {
		_ = ws.WriteMessage(websocket.TextMessage, []byte(text)) // a failure shows up in the read
	}
	_, message, err := ws.ReadMessage()
	if closeErr, ok := errors.AsType[*websocket.CloseError](err); ok {
		return fmt.Sprint("closed ", closeErr.Code)
	} else if err != nil {
		return err.Error()
	}
	return string(message)
}

// RegisterMessage returns the message that registers a worker. It includes an unknown field, which the edge must
// ignore.
func RegisterMessage(name string) string {
	return fmt.Sprintf(`{"type":0,"correlationId":"c1","payload":{"functionName":%q,"more":{"a":1}}}`, name)
}

// RegisterRaw registers a worker without a client library, and returns its WebSocket connection, so that the
// test can send arbitrary messages.
func (w WorkerCluster) RegisterRaw(name string) (ws *websocket.Conn) {
	w.T.Helper()
	w.Cluster.Eventually(WorkerTimeout, name+" is registered", func() error {
		ws, _ = w.DialWebSocket(w.WorkerURL(0), nil, nil)
		reply := SendAndReceive(ws, RegisterMessage(name))
		if !strings.HasPrefix(reply, `{"type":1,"correlationId":"c1","payload":{"success":true,"error":null,`) {
			return errors.New(reply)
		}
		return nil
	})
	return ws
}
