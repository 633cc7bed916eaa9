package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// startConsumer delivers the calls of one function until conn is closed. spec is FUNCTION,LIMIT,URL.
//
// The consumer is durable and replicated like its stream. MaxAckPending is the concurrency limit: like
// NumberParallelRequest, it holds across all processes that deliver calls, and bounds the calls that a crash repeats.
// The client pulls ahead, and does not wait for an acknowledgement to be confirmed.
func startConsumer(ctx context.Context, conn *nats.Conn, spec string) error {
	function, rest, _ := strings.Cut(spec, ",")
	limitText, functionURL, _ := strings.Cut(rest, ",")
	limit, err := strconv.Atoi(limitText)
	if err != nil {
		return fmt.Errorf("reading the limit: %w", err)
	}
	js, err := jetstream.New(conn)
	if err != nil {
		return err
	}
	subject, _, _ := strings.Cut(function, "-")
	consumer, err := js.CreateOrUpdateConsumer(ctx, "CALLS", jetstream.ConsumerConfig{
		Durable:       function,
		FilterSubject: "calls." + subject,
		AckPolicy:     jetstream.AckExplicitPolicy,
		MaxAckPending: limit,
		AckWait:       2 * time.Minute,
	})
	if err != nil {
		return err
	}
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: limit, DisableCompression: true}}
	messages := make(chan jetstream.Msg, limit)
	for range limit {
		go func() {
			for m := range messages {
				if err := deliver(ctx, client, functionURL, m); err != nil {
					log.Print(err)
					_ = m.Nak() // if this fails too, AckWait redelivers the call
				}
			}
		}()
	}
	_, err = consumer.Consume(func(m jetstream.Msg) { messages <- m })
	return err
}

// deliver sends a stored request to the function, and acknowledges it after a successful response.
func deliver(ctx context.Context, client *http.Client, functionURL string, m jetstream.Msg) error {
	header := http.Header(m.Headers())
	req, err := http.NewRequestWithContext(ctx, header.Get("X-Method"),
		functionURL+"/"+header.Get("X-Path")+"?"+header.Get("X-Query"), bytes.NewReader(m.Data()))
	if err != nil {
		return err
	}
	req.Header = header
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		return err
	}
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("the function responded with %s", resp.Status)
	}
	return m.Ack()
}
