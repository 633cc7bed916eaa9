// Command proxy is a typical Go reverse proxy that SlimFaas's own proxy is benchmarked against. It uses
// httputil.ReverseProxy and keeps an idle backend connection for each of up to 256 concurrent clients.
//
//	proxy 127.0.0.1:8080 http://127.0.0.1:9000
package main

import (
	"fmt"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"time"
)

func main() {
	backendURL, err := url.Parse(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.MaxIdleConnsPerHost = 256
	transport.DisableCompression = true
	proxy := &httputil.ReverseProxy{
		Transport: transport,
		Rewrite: func(r *httputil.ProxyRequest) {
			r.SetURL(backendURL)
			r.SetXForwarded()
		},
	}
	listener, err := net.Listen("tcp", os.Args[1])
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("ready")
	log.Fatal((&http.Server{Handler: proxy, ReadHeaderTimeout: 10 * time.Second}).Serve(listener))
}
