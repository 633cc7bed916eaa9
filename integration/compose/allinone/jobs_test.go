//go:build compose

package allinone

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/shared/testkit"
)

const jobOperatorURL = "http://127.0.0.1:30031"

var idPattern = regexp.MustCompile(`[0-9a-f-]{36}`)

// jobService returns a job that prints text.
func jobService(name, text, labels string) string {
	return fmt.Sprintf(`  %s: {<<: *demo, entrypoint: [/demo-function, echo, %s], profiles: [jobs],
    labels: {SlimFaas/Job: "true", SlimFaas/DefaultVisibility: Public, %s}}
`, name, text, labels)
}

// expectJobOutput waits until a job exists, and checks what a run of it prints.
func expectJobOutput(t *testing.T, job, want string) {
	t.Helper()
	awaitOutput(t, "jobs", " "+job+" ", true)
	if got := runEdgeCommand(t, "run "+job+" --wait"); !strings.Contains(got, want) {
		t.Fatalf("%s printed %q, want %q", job, got, want)
	}
}

func TestJobsOfOneNameStayInTheirProjects(t *testing.T) {
	testkit.SkipIfShort(t)
	skipUnlessFull(t)
	startOnProxyNetwork(t, "-p", "127.0.0.1:30031:5001", "-e", "EDGE_OPERATOR_CIDRS=gateway")
	startContainer(t, "store", "--network", "proxy", "-l", "SlimFaas/Function=true", demoImage)
	create := func(name string) composeProject {
		p := newProject(t, name)
		p.write(projectHeader + jobService("backup", "from-"+name, "SlimFaas/DependsOn: store"))
		p.compose("up", "--no-start", "backup")
		return p
	}
	old := create("old")
	expectJobOutput(t, "backup", "from-old")
	docker(t, "rm", old.containerOf("backup"))
	awaitOutput(t, "explain job/backup", "no run is", false)
	wiki := create("wiki")
	expectJobOutput(t, "backup", "from-wiki") // nothing was stored

	create("photos")
	wiki.compose("up", "--no-start", "--force-recreate", "backup") // the owner now has the newer container
	docker(t, "restart", proxyContainer)
	expectJobOutput(t, "backup--photos", "from-photos")
	expectJobOutput(t, "backup", "from-wiki")

	awaitOutput(t, "pause store", "paused", true)
	accepted := docker(t, "exec", proxyContainer, "/edge", "run", "backup")
	runID := idPattern.FindString(accepted)
	if runID == "" {
		t.Fatalf("the run has no ID: %s", accepted)
	}
	docker(t, "rm", wiki.containerOf("backup"))
	create("blog")
	awaitOutput(t, "resume store", "resumed", true)
	expectJobOutput(t, "backup--blog", "from-blog")
	awaitOutput(t, "explain job/backup", "configuration no longer exists", true)

	awaitOutput(t, "names release job/backup", "let the runs finish", true)
	wiki.compose("up", "--no-start", "backup")
	eventually(t, "the stored run ends in its own project", func() error {
		body := runCommand(t, "", "curl", "-sS", jobOperatorURL+"/job/backup/"+runID+"?wait=5s")
		if !strings.Contains(body, "from-wiki") {
			return fmt.Errorf("it is %s", body)
		}
		return nil
	})
	const schedules = jobOperatorURL + "/job-schedules/backup"
	schedule := runCommand(t, "", "curl", "-sSf", schedules, "-H", "Content-Type: application/json",
		"-d", `{"Schedule": "0 0 1 1 *"}`)
	awaitOutput(t, "names release job/backup", "DELETE /job-schedules/backup/ID", true)
	runCommand(t, "", "curl", "-sSf", "-X", "DELETE", schedules+"/"+idPattern.FindString(schedule))
	docker(t, "rm", wiki.containerOf("backup"))
	awaitOutput(t, "names release job/backup", "choose one with --to", true)
	awaitOutput(t, "names release job/backup --to photos", "now belongs to the project photos", true)
	awaitOutput(t, "explain job/backup", "no run is", true)
	expectJobOutput(t, "backup", "from-photos")
	expectJobOutput(t, "backup--photos", "from-photos")
}

func TestFollowingTheAdviceAboutJobs(t *testing.T) {
	testkit.SkipIfShort(t)
	skipUnlessFull(t)
	startOnProxyNetwork(t)
	file := projectHeader + jobService("report", "first", "")
	p := startProject(t, "jobs", strings.Replace(file, "profiles: [jobs],", "", 1))
	awaitOutput(t, "explain job/report", "add profiles: [jobs]", true)
	p.write(file)
	p.followAdvice("job/report", "docker compose up --no-start --force-recreate report")
	expectJobOutput(t, "report", "first")
	awaitOutput(t, "explain job/report", "was started", false)

	p.write(file + jobService("other", "second", "app: report"))
	p.compose("up", "--no-start", "other")
	awaitOutput(t, "explain job/report", "give it a unique name with the label app", true)
	p.write(file + jobService("other", "second", "app: summary"))
	p.compose("up", "--no-start", "other")
	expectJobOutput(t, "summary", "second")
	awaitOutput(t, "explain job/report", "is ignored", false)

	// While Compose replaces a container, only one with a temporary name exists for a moment.
	docker(t, "rename", p.containerOf("report"), "0123456789ab_report")
	p.write(file + jobService("f2", "third", ""))
	p.compose("up", "--no-start", "f2")
	awaitOutput(t, "doctor", "give it a valid name with the label app", true)
	expectJobOutput(t, "report", "first")
	p.write(file + jobService("f2", "third", "app: longer"))
	p.compose("up", "--no-start", "f2")
	expectJobOutput(t, "longer", "third")
	awaitOutput(t, "doctor", "valid name", false)
}

func TestFollowingTheAdviceAboutMissingImage(t *testing.T) {
	testkit.SkipIfShort(t)
	startOnProxyNetwork(t)
	p := newProject(t, "built")
	p.writeFile("Dockerfile", "FROM "+demoImage+"\nENV BUILT=yes\n")
	p.write(projectHeader + `  task: {<<: *demo, build: ., image: built/task, command: [echo, done], profiles: [jobs],
    labels: {SlimFaas/Job: "true", app: report}}
`)
	p.compose("up", "--no-start", "task")
	t.Cleanup(func() { docker(t, "rmi", "-f", "built/task") })
	awaitOutput(t, "jobs", " report ", true)
	docker(t, "rmi", "-f", docker(t, "image", "inspect", "-f", "{{.Id}}", "built/task"))
	runEdgeCommand(t, "run report")
	if isCompose1(t) { // it cannot recreate a container whose image is gone, so follow the first advice
		awaitOutput(t, "explain job/report", "build or pull it", true)
		p.compose("build", "task")
	} else {
		p.followAdvice("job/report", "docker compose up --no-start --force-recreate task")
	}
	expectJobOutput(t, "report", "done")
}

// With the containerd image store, the second build also deletes the image of the job's container.
func TestJobRunsTheImageThatItsNameMeansNow(t *testing.T) {
	testkit.SkipIfShort(t)
	startOnProxyNetwork(t)
	p := newProject(t, "nightly")
	release := func(version string) {
		p.writeFile("Dockerfile", "FROM "+demoImage+"\nCMD [\"echo\", \"version-"+version+"\"]\n")
		docker(t, "build", "-q", "-t", "built/nightly", p.dir)
	}
	release("1")
	t.Cleanup(func() { docker(t, "rmi", "-f", "built/nightly") })
	p.write(projectHeader + `  nightly: {<<: *demo, image: built/nightly, profiles: [jobs], labels: {SlimFaas/Job: "true"}}`)
	p.compose("up", "--no-start", "nightly")
	expectJobOutput(t, "nightly", "version-1")
	release("2")
	expectJobOutput(t, "nightly", "version-2")
	docker(t, "restart", proxyContainer)
	expectJobOutput(t, "nightly", "version-2")
}
