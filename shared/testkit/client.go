package testkit

import "net/http"

// Client is an HTTP client with its own transport, for tests that call an httptest server. Closing any such
// server closes the idle connections of http.DefaultTransport, which can break a request of a parallel test.
var Client = &http.Client{Transport: http.DefaultTransport.(*http.Transport).Clone()}
