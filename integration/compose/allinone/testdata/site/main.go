// Site serves the file /data/site. Like many self-hosted applications, it offers an installer if that is missing.
package main

import (
	"log"
	"net/http"
	"os"
)

func main() {
	log.Fatal(http.ListenAndServe(":8080", http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		content, err := os.ReadFile("/data/site")
		if err != nil {
			content = []byte("installer")
		}
		_, _ = w.Write(content)
	})))
}
