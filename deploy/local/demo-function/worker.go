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

// The numbers of the protocol of workers.
const (
	typeRegister, typeRegistered, typeAsync, typeResult, typeEvent = 0, 1, 2, 3, 4

	frameStart, frameChunk, frameEnd          = 0x10, 0x11, 0x12
	answerStart, answerChunk, answerEnd, drop = 0x20, 0x21, 0x22, 0x30
	frameHead                                 = 42

	reconnectAfter = 5 * time.Second
)

var errRefused = errors.New("the registration was refused")

// work is --ws-mode: the program dials in as a worker, with the variables and flags of upstream's fibonacci-batch.
func work(args []string) error {
	own := "ws://slimfaas:5003/ws"
	if entry, ok := strings.CutPrefix(os.Getenv("SLIMFAAS_URL"), "http://127.0.0.1:"); ok {
		own = "ws://127.0.0.1:" + entry + "/ws" // a run on a laptop
	}
	flags := flag.NewFlagSet("--ws-mode", flag.ContinueOnError)
	url := flags.String("ws-url", cmp.Or(os.Getenv("SLIMFAAS_WS_URL"), own), "where to dial in")
	name := flags.String("function-name", cmp.Or(os.Getenv("SLIMFAAS_FUNCTION_NAME"), "fibonacci-batch"), "its name")
	events := strings.Split(os.Getenv("SLIMFAAS_SUBSCRIBE_EVENTS"), ",")
	flags.Func("subscribe", "an event to hear", func(event string) error {
		events = append(events, event)
		return nil
	})
	if err := flags.Parse(args); err != nil {
		return fmt.Errorf("reading the flags: %w", err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	for {
		err := connect(ctx, *url, registration(*name, events))
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, errRefused):
			return err
		case !websocket.IsCloseError(errors.Unwrap(err), websocket.CloseNormalClosure, websocket.CloseGoingAway):
			fmt.Println("not connected:", err)
			_ = wait(ctx, reconnectAfter) // the next attempt notices the end
		}
	}
}

// registration takes events as Public:name, Private:name or name.
func registration(name string, events []string) map[string]any {
	var subscribed []map[string]string
	for _, event := range events {
		word, rest, _ := strings.Cut(strings.TrimSpace(event), ":")
		if strings.EqualFold(word, "Public") || strings.EqualFold(word, "Private") {
			subscribed = append(subscribed, map[string]string{"name": rest, "visibility": word})
		} else if word != "" {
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

// connect serves one connection until it ends.
func connect(ctx context.Context, url string, register any) error {
	//nolint:bodyclose // the WebSocket library closes the body
	ws, _, err := websocket.DefaultDialer.DialContext(ctx, url, nil)
	if err != nil {
		return fmt.Errorf("dialling in: %w", err)
	}
	defer func() { _ = ws.Close() }()
	defer context.AfterFunc(ctx, func() {
		bye := websocket.FormatCloseMessage(websocket.CloseNormalClosure, "")
		_ = ws.WriteControl(websocket.CloseMessage, bye, time.Now().Add(time.Second))
		_ = ws.Close()
	})()
	bodies := map[string][]byte{} // of sync calls under way
	for err = ws.WriteJSON(register); err == nil; {
		var kind int
		var message []byte
		if kind, message, err = ws.ReadMessage(); err == nil && kind == websocket.TextMessage {
			err = onText(ws, message)
		} else if err == nil && len(message) >= frameHead {
			err = onFrame(ws, message, bodies)
		}
	}
	return fmt.Errorf("serving the connection: %w", err)
}

//nolint:wrapcheck // connect names the step
func onText(ws *websocket.Conn, text []byte) error {
	var m struct {
		Type    int `json:"Type"`
		Payload struct {
			Success   bool   `json:"Success"`
			Error     string `json:"Error"`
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
	case typeRegistered:
		if !p.Success {
			return fmt.Errorf("%w: %s", errRefused, p.Error)
		}
		fmt.Println("registered as a worker")
	case typeEvent:
		fmt.Printf("event %s: %.200s\n", p.EventName, p.Body)
	case typeAsync:
		fmt.Printf("async call of /%s: %s\n", p.Path, compute(p.Body))
		return ws.WriteJSON(map[string]any{
			"type": typeResult, "correlationId": p.ElementID,
			"payload": map[string]any{"elementId": p.ElementID, "statusCode": 200},
		})
	}
	return nil
}

func onFrame(ws *websocket.Conn, frame []byte, bodies map[string][]byte) error {
	const idEnd = 37
	id := string(frame[1:idEnd])
	send := func(kind, last byte, payload []byte) error {
		head := append(append([]byte{kind}, id...), last)
		head = binary.BigEndian.AppendUint32(head, uint32(len(payload))) //nolint:gosec // an answer has a few bytes
		return ws.WriteMessage(websocket.BinaryMessage, append(head, payload...))
	}
	switch frame[0] {
	case frameChunk:
		if len(bodies[id]) < maxBody {
			bodies[id] = append(bodies[id], frame[frameHead:]...)
		}
	case frameEnd:
		answer := compute(bodies[id])
		delete(bodies, id)
		return errors.Join(
			send(answerStart, 0, []byte(`{"statusCode":200,"headers":{"Content-Type":["application/json"]}}`)),
			send(answerChunk, 0, answer), send(answerEnd, 1, nil))
	case frameStart, drop:
		delete(bodies, id)
	}
	return nil
}

// compute answers a body that is a number, or JSON with a member n or input, with the Fibonacci number.
func compute(body []byte) []byte {
	var asked struct {
		N     *int `json:"N"`
		Input *int `json:"Input"`
	}
	if n, err := strconv.Atoi(strings.TrimSpace(string(body))); err == nil {
		asked.N = &n
	} else {
		_ = json.Unmarshal(body, &asked) // any other body is taken, too
	}
	n := cmp.Or(asked.N, asked.Input)
	if n == nil || *n < 0 || *n > maxFibonacci {
		return []byte(`{"status":"processed"}`)
	}
	return fmt.Appendf(nil, `{"fibonacci":%d,"input":%d,"status":"processed"}`, fibonacci(*n), *n)
}
