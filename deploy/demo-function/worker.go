package main

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/gorilla/websocket"
)

// Message types and frame types of the worker protocol, in which a function connects to SlimFaas over a
// WebSocket and receives its calls there. Async calls and events are JSON messages, and sync calls are binary
// frames.
const (
	typeRegister, typeRegisterResponse, typeAsyncCall, typeAsyncResult, typeEvent = 0, 1, 2, 3, 4

	frameRequestStart, frameRequestChunk, frameRequestEnd                 = 0x10, 0x11, 0x12
	frameResponseStart, frameResponseChunk, frameResponseEnd, frameCancel = 0x20, 0x21, 0x22, 0x30
	// A frame header holds the type (1 byte), call ID (36), last-frame flag (1) and payload length (4).
	frameHeaderBytes = 42

	reconnectDelay = 5 * time.Second
)

var errRegistrationRefused = errors.New("the registration was refused")

// runWorker implements --ws-mode: the program connects to SlimFaas as a worker. It accepts the same variables
// and flags as the fibonacci-batch example of SlimFaas for .NET.
func runWorker(args []string) error {
	defaultURL := "ws://slimfaas:5003/ws"
	if localStackPort, ok := strings.CutPrefix(os.Getenv("SLIMFAAS_URL"), "http://127.0.0.1:"); ok {
		defaultURL = "ws://127.0.0.1:" + localStackPort + "/ws" // a local stack
	}
	flags := flag.NewFlagSet("--ws-mode", flag.ContinueOnError)
	url := flags.String("ws-url", cmp.Or(os.Getenv("SLIMFAAS_WS_URL"), defaultURL), "WebSocket URL to connect to")
	name := flags.String("function-name", cmp.Or(os.Getenv("SLIMFAAS_FUNCTION_NAME"), "fibonacci-batch"),
		"function name to register")
	events := strings.Split(os.Getenv("SLIMFAAS_SUBSCRIBE_EVENTS"), ",")
	flags.Func("subscribe", "event to subscribe to (repeatable)", func(event string) error {
		events = append(events, event)
		return nil
	})
	if err := flags.Parse(args); err != nil {
		return fmt.Errorf("reading the flags: %w", err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	for {
		err := serveConnection(ctx, *url, registerMessage(*name, events))
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, errRegistrationRefused):
			return err
		case !websocket.IsCloseError(errors.Unwrap(err), websocket.CloseNormalClosure, websocket.CloseGoingAway):
			fmt.Println("not connected:", err)
			_ = sleep(ctx, reconnectDelay) // the next attempt notices a canceled ctx
		}
	}
}

// registerMessage returns the message that registers the worker. Each event is "Public:name", "Private:name"
// or "name".
func registerMessage(name string, events []string) map[string]any {
	var subscribed []map[string]string
	for _, event := range events {
		visibility, rest, _ := strings.Cut(strings.TrimSpace(event), ":")
		if strings.EqualFold(visibility, "Public") || strings.EqualFold(visibility, "Private") {
			subscribed = append(subscribed, map[string]string{"name": rest, "visibility": visibility})
		} else if visibility != "" {
			subscribed = append(subscribed, map[string]string{"name": strings.TrimSpace(event)})
		}
	}
	return map[string]any{"type": typeRegister, "correlationId": "1", "payload": map[string]any{
		"functionName": name,
		"configuration": map[string]any{
			"subscribeEvents": subscribed, "numberParallelRequest": 5, "numberParallelRequestPerPod": 5,
		},
	}}
}

// serveConnection connects to SlimFaas and handles messages until the connection ends.
func serveConnection(ctx context.Context, url string, registration any) error {
	//nolint:bodyclose // the WebSocket library closes the body
	ws, _, err := websocket.DefaultDialer.DialContext(ctx, url, nil)
	if err != nil {
		return fmt.Errorf("connecting: %w", err)
	}
	defer func() { _ = ws.Close() }()
	defer context.AfterFunc(ctx, func() {
		closeMessage := websocket.FormatCloseMessage(websocket.CloseNormalClosure, "")
		_ = ws.WriteControl(websocket.CloseMessage, closeMessage, time.Now().Add(time.Second))
		_ = ws.Close()
	})()
	requestBodies := map[string][]byte{} // the partly received bodies of sync calls, by call ID
	for err = ws.WriteJSON(registration); err == nil; {
		var kind int
		var message []byte
		kind, message, err = ws.ReadMessage()
		if err == nil && kind == websocket.TextMessage {
			err = handleMessage(ws, message)
		} else if err == nil && len(message) >= frameHeaderBytes {
			err = handleFrame(ws, message, requestBodies)
		}
	}
	return fmt.Errorf("serving the connection: %w", err)
}

// handleMessage handles a JSON message: the response to the registration, an event, or an async call.
func handleMessage(ws *websocket.Conn, text []byte) error {
	var m struct {
		Type    int `json:"Type"`
		Payload struct {
			Success bool   `json:"Success"`
			Error   string `json:"Error"`
			// ElementID identifies an async call. The result must repeat it.
			ElementID string `json:"ElementID"`
			EventName string `json:"EventName"`
			Path      string `json:"Path"`
			Body      []byte `json:"Body"`
		} `json:"Payload"`
	}
	if err := json.Unmarshal(text, &m); err != nil {
		return err
	}
	switch p := m.Payload; m.Type {
	case typeRegisterResponse:
		if !p.Success {
			return fmt.Errorf("%w: %s", errRegistrationRefused, p.Error)
		}
		fmt.Println("registered as a worker")
	case typeEvent:
		fmt.Printf("event %s: %.200s\n", p.EventName, p.Body)
	case typeAsyncCall:
		fmt.Printf("async call of /%s: %s\n", p.Path, fibonacciResponse(p.Body))
		return ws.WriteJSON(map[string]any{
			"type": typeAsyncResult, "correlationId": p.ElementID,
			"payload": map[string]any{"elementId": p.ElementID, "statusCode": 200},
		})
	}
	return nil
}

// handleFrame handles a binary frame of a sync call. It collects the body in requestBodies, by call ID, and
// responds when the request is complete.
func handleFrame(ws *websocket.Conn, frame []byte, requestBodies map[string][]byte) error {
	// The call ID follows the type byte, and has 36 bytes.
	const idEnd = 37
	id := string(frame[1:idEnd])
	send := func(kind, isLastFlag byte, payload []byte) error {
		header := append(append([]byte{kind}, id...), isLastFlag)
		header = binary.BigEndian.AppendUint32(header, uint32(len(payload)))
		return ws.WriteMessage(websocket.BinaryMessage, append(header, payload...))
	}
	switch frame[0] {
	case frameRequestChunk:
		if len(requestBodies[id]) < maxBodyBytes {
			requestBodies[id] = append(requestBodies[id], frame[frameHeaderBytes:]...)
		}
	case frameRequestEnd:
		response := fibonacciResponse(requestBodies[id])
		delete(requestBodies, id)
		return errors.Join(
			send(frameResponseStart, 0, []byte(`{"statusCode":200,"headers":{"Content-Type":["application/json"]}}`)),
			send(frameResponseChunk, 0, response), send(frameResponseEnd, 1, nil))
	case frameRequestStart, frameCancel:
		delete(requestBodies, id)
	}
	return nil
}

// fibonacciResponse returns the response to a call. If the body is a number, or JSON with a field n or input,
// the response includes that Fibonacci number.
func fibonacciResponse(body []byte) []byte {
	var request struct {
		N     *int `json:"N"`
		Input *int `json:"Input"`
	}
	if n, err := strconv.Atoi(strings.TrimSpace(string(body))); err == nil {
		request.N = &n
	} else {
		_ = json.Unmarshal(body, &request) // any other body is accepted too
	}
	n := cmp.Or(request.N, request.Input)
	if n == nil || *n < 0 || *n > maxFibonacciInput {
		return []byte(`{"status":"processed"}`)
	}
	return fmt.Appendf(nil, `{"fibonacci":%d,"input":%d,"status":"processed"}`, fibonacci(*n), *n)
}
