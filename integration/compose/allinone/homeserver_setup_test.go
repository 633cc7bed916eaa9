//go:build compose

package allinone

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

const homeServerPage = "docs/guides/home-server.md"

// homeServer is the server that homeServerPage describes.
type homeServer struct {
	t         *testing.T
	dir       string // has a directory for each project
	sites     []*site
	noteCount int
}

// site is a project with an application and its database.
type site struct {
	name    string
	isUp    bool
	version int
	notes   []string // those that SlimFaas or the application has accepted
}

// newHomeServer writes the guide's files and builds their images, but starts nothing.
func newHomeServer(t *testing.T, siteNames ...string) *homeServer {
	t.Helper()
	skipUnlessOwnEngine(t)
	h := &homeServer{t: t, dir: t.TempDir()}
	runCommand(t, "", "go", "build", "-o", h.dir+"/notes", "./testdata/notes")
	h.importPrograms("notes", `CMD ["notes"]`, h.dir+"/notes")
	h.importPrograms("redis:7", "EXPOSE 6379", "redis-server", "redis-cli")
	runDocumentedCommands(t, h.dir, readDocsBlock(t, homeServerPage, "## Create the shared network", "sh"))
	t.Cleanup(h.remove)
	const heading = "## Run SlimFaas and Traefik"
	h.write("server/compose.yaml", readDocsBlock(t, homeServerPage, heading, "yaml"))
	h.write("server/routes.yaml", readDocsBlock(t, homeServerPage, heading, "yaml other"))
	h.edit("server/compose.yaml", "/var/run/docker.sock:", engineSocket()+":")
	application := strings.ReplaceAll(readDocsBlock(t, homeServerPage, "## Add an application", "yaml"),
		"labels:\n", "labels:\n      SlimFaas/TimeoutSecondBeforeSetReplicasMin: \"4\"\n")
	// This is the default of the official image, but not of Debian's Redis.
	application = strings.Replace(application, "redis-server,", `redis-server, --protected-mode, "no",`, 1)
	for _, name := range siteNames {
		s := &site{name: name}
		h.sites = append(h.sites, s)
		h.write(name+"/compose.yaml", strings.ReplaceAll(application, "wiki", name))
		h.buildNextVersion(s)
	}
	return h
}

func (h *homeServer) remove() {
	if h.t.Failed() {
		for _, command := range []string{"calls", "dead-letters ls", "explain app"} {
			query := exec.Command("sh", "-c", "timeout 30 $COMPOSE exec -T slimfaas /edge "+command)
			query.Dir = filepath.Join(h.dir, "server")
			output, _ := query.CombinedOutput() // it says whether it failed
			h.t.Logf("%s", output)
		}
		h.t.Log(docker(h.t, "ps", "-a"), "\n", h.compose("server", "logs", "--no-color", "--tail", "120"))
	}
	projects := []string{"server"}
	for _, s := range h.sites {
		projects = append(projects, s.name)
	}
	for _, project := range projects {
		h.compose(project, "down", "-v", "-t", "0")
	}
	docker(h.t, "network", "rm", "proxy")
}

// importPrograms builds an image from programs of this machine, so that the test needs no registry.
func (h *homeServer) importPrograms(image, instruction string, programs ...string) {
	h.t.Helper()
	var files, dirs []string
	for _, program := range programs {
		path, err := exec.LookPath(program)
		if err != nil {
			skipUnlessCI(h.t, program+" is not installed")
		}
		// A program without libraries may still need the loader, which ldd then lists only for the shell.
		libraries, _ := exec.CommandContext(h.t.Context(), "ldd", path, "/bin/sh").Output() // fails for a static program
		files = slices.Concat(files, []string{path}, regexp.MustCompile(`/[^\s:]+`).FindAllString(string(libraries), -1))
		dirs = append(dirs, filepath.Dir(path))
	}
	slices.Sort(files)
	archive := filepath.Join(h.dir, "image.tar")
	runCommand(h.t, "", "tar", append([]string{"-ch", "--hard-dereference", "-f", archive}, slices.Compact(files)...)...)
	docker(h.t, "import", "-c", "ENV PATH="+strings.Join(dirs, ":"), "-c", "WORKDIR /data", "-c", instruction,
		archive, image)
}

func (h *homeServer) importTraefik() {
	h.importPrograms("traefik:v3", `ENTRYPOINT ["traefik"]`, "traefik")
}

func (h *homeServer) buildNextVersion(s *site) {
	s.version++
	h.write(s.name+"/Dockerfile", fmt.Sprintf("FROM notes\nENV SITE=%s VERSION=%d\n", s.name, s.version))
	docker(h.t, "build", "-q", "-t", "your/"+s.name, filepath.Join(h.dir, s.name))
}

func (h *homeServer) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *homeServer) write(name, text string) {
	path := filepath.Join(h.dir, name)
	h.must(os.MkdirAll(filepath.Dir(path), 0o755))
	h.must(os.WriteFile(path, []byte(text), 0o600))
}

// edit replaces the matches of a regular expression in a file.
func (h *homeServer) edit(name, pattern, replacement string) {
	h.t.Helper()
	text, err := os.ReadFile(filepath.Join(h.dir, name))
	h.must(err)
	expression := regexp.MustCompile(pattern)
	if !expression.Match(text) {
		h.t.Fatalf("%s does not contain %s", name, pattern)
	}
	h.write(name, expression.ReplaceAllString(string(text), replacement))
}

func (h *homeServer) compose(project string, args ...string) string {
	h.t.Helper()
	argv := append(strings.Fields(os.Getenv("COMPOSE")), args...)
	return runCommand(h.t, filepath.Join(h.dir, project), argv[0], argv[1:]...)
}

func (h *homeServer) up(s *site) {
	h.compose(s.name, "up", "-d")
	s.isUp = true
}

// down removes a project. Compose 1 stops the containers that run when it begins, and removes only stopped ones. It
// misses one that a call wakes in between, and must then be repeated.
func (h *homeServer) down(s *site) {
	command := exec.CommandContext(h.t.Context(), "sh", "-c", "$COMPOSE down")
	command.Dir = filepath.Join(h.dir, s.name)
	if out, err := command.CombinedOutput(); err != nil {
		missedWake := strings.Contains(string(out), "has active endpoints")
		if !missedWake || !strings.HasPrefix(h.compose(s.name, "version", "--short"), "1.") {
			h.t.Fatalf("down: %v\n%s", err, out)
		}
		h.t.Logf("a call woke %s during down; repeating it", s.name)
		h.compose(s.name, "down")
	}
	s.isUp = false
}

// awaitOutput repeats a slimfaas command until it prints want, and returns that output and the command's error.
func (h *homeServer) awaitOutput(command, want string) (output string, err error) {
	h.t.Helper()
	args := append([]string{"exec", "slimfaas", "slimfaas"}, strings.Fields(command)...)
	eventually(h.t, command+" prints "+want, func() error {
		var out []byte
		out, err = exec.CommandContext(h.t.Context(), "docker", args...).CombinedOutput()
		if output = string(out); !strings.Contains(output, want) {
			return fmt.Errorf("it prints %s", output)
		}
		return nil
	})
	return output, err
}

func (h *homeServer) expectOutput(command, want string) {
	h.t.Helper()
	_, _ = h.awaitOutput(command, want) // the output says whether it failed
}

func (h *homeServer) awaitSleep(s *site) {
	h.t.Helper()
	eventually(h.t, s.name+" and its database sleep", func() error {
		if running := docker(h.t, "ps", "-q", "--filter", "label=com.docker.compose.project="+s.name); running != "" {
			return fmt.Errorf("these run: %s", running)
		}
		return nil
	})
}

// post returns the response to a request, or an error unless it has a 2xx status.
func (h *homeServer) post(url string, header http.Header) (string, http.Header, error) {
	ctx, cancel := context.WithTimeout(h.t.Context(), waitTimeout/2)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, url, nil)
	h.must(err)
	request.Header = header
	request.Host = header.Get("Host")
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return "", nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode/100 != 2 {
		err = fmt.Errorf("%s: %s", response.Status, body)
	}
	return string(body), response.Header, err
}

func (h *homeServer) newNote(s *site) string {
	h.noteCount++
	note := fmt.Sprint(s.name, "-", h.noteCount)
	s.notes = append(s.notes, note)
	return note
}

// enqueue has an async call to function add a note for s.
func (h *homeServer) enqueue(s *site, function string, delaySeconds int) {
	h.t.Helper()
	_, _, err := h.post(dashboardURL+"/async-function/"+function+"/?note="+h.newNote(s),
		http.Header{"Slimfaas-Delay": {fmt.Sprint(delaySeconds)}})
	h.must(err)
}

// visit sends a request through the reverse proxy. It fails the test if anything of another project shows.
func (h *homeServer) visit(s *site, query string) (notes []string, header http.Header, err error) {
	h.t.Helper()
	body, header, err := h.post("http://127.0.0.1/"+query, http.Header{"Host": {s.name + ".example.com"}})
	if err != nil {
		return nil, nil, err
	}
	notes = strings.Fields(body)
	isForeign := func(note string) bool { return !slices.Contains(s.notes, note) }
	if header.Get("Site") != s.name || slices.ContainsFunc(notes, isForeign) {
		h.t.Fatalf("the host of %s was served by %q with the notes %s", s.name, header.Get("Site"), body)
	}
	return notes, header, nil
}

// verify checks that each site that is up stores a new note and has all earlier ones, and that no other responds.
func (h *homeServer) verify() {
	h.t.Helper()
	gateway := docker(h.t, "network", "inspect", "-f", "{{(index .IPAM.Config 0).Gateway}}", "proxy")
	var coldStarts sync.WaitGroup // overlapping them saves time
	defer coldStarts.Wait()
	for _, s := range h.sites {
		coldStarts.Go(func() { _, _, _ = h.post("http://127.0.0.1/", http.Header{"Host": {s.name + ".example.com"}}) })
	}
	for _, s := range h.sites {
		if !s.isUp {
			if _, _, err := h.visit(s, ""); err == nil {
				h.t.Fatalf("%s responds although it is down", s.name)
			}
			continue
		}
		query := "?note=" + h.newNote(s)
		eventually(h.t, s.name+" has all its notes", func() error {
			notes, header, err := h.visit(s, query)
			switch {
			case err != nil:
				h.recreateStuckContainers(s)
				return err
			case len(notes) != len(s.notes):
				return fmt.Errorf("it has %v, want %v", notes, s.notes)
			case header.Get("Version") != fmt.Sprint(s.version):
				return fmt.Errorf("it runs version %s, want %d", header.Get("Version"), s.version)
			case strings.Split(header.Get("Client"), ",")[0] != gateway:
				return fmt.Errorf("the proxy is not trusted: the client is %s, want %s", header.Get("Client"), gateway)
			}
			return nil
		})
	}
}

// expectName checks that a function name leads to s. It calls as an operator, because s has a host name.
func (h *homeServer) expectName(function string, s *site) {
	h.t.Helper()
	eventually(h.t, function+" responds", func() error {
		_, header, err := h.post(dashboardURL+"/function/"+function+"/", http.Header{})
		if err == nil && header.Get("Site") != s.name {
			h.t.Fatalf("%s leads to %s, want %s", function, header.Get("Site"), s.name)
		}
		return err
	})
}
