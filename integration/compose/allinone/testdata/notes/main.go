// Notes is a web application that keeps a set of notes in the Redis at db:6379.
package main

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
)

var notePattern = regexp.MustCompile(`\w+-\d+`)

// serve adds the query parameter note, if any, and responds with the site, the forwarding chain and all notes.
func serve(w http.ResponseWriter, r *http.Request) {
	db, err := net.Dial("tcp", "db:6379")
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	defer db.Close()
	if note := r.FormValue("note"); note != "" {
		fmt.Fprintf(db, "SADD notes %s\r\n", note)
	}
	fmt.Fprint(db, "SMEMBERS notes\r\nQUIT\r\n")
	reply, _ := io.ReadAll(db)
	if !strings.HasSuffix(string(reply), "+OK\r\n") || reply[0] == '-' {
		http.Error(w, string(reply), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Site", os.Getenv("SITE"))
	w.Header().Set("Version", os.Getenv("VERSION"))
	w.Header().Set("Client", r.Header.Get("X-Forwarded-For"))
	fmt.Fprint(w, strings.Join(notePattern.FindAllString(string(reply), -1), " "))
}

func main() {
	if len(os.Args) > 1 { // a health check
		if _, err := net.Dial("tcp", "127.0.0.1:8080"); err != nil {
			log.Fatal(err)
		}
		return
	}
	http.HandleFunc("/{$}", serve)
	log.Fatal(http.ListenAndServe(":8080", nil))
}
