package apps

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slimfaas/slimfaas/integration/internal/cluster"
	"github.com/slimfaas/slimfaas/shared/api/callview"
)

// scheduleSoon returns the annotation for a call that is due once, in 40 to 100 seconds.
func scheduleSoon(method, path string) string {
	dueAt := time.Now().UTC().Add(100 * time.Second)
	return fmt.Sprintf(`'[{"Schedule": "%d %d * * *", "Method": %q, "Path": %q}]'`,
		dueAt.Minute(), dueAt.Hour(), method, path)
}

// expectScheduledCallFromSleep checks that the function sleeps before its call, and that the call succeeds.
func (a *exampleApp) expectScheduledCallFromSleep(function string) {
	a.t.Helper()
	lastCall := func() *callview.ScheduledCall {
		var explanation struct{ Schedules []callview.Schedule }
		_, body, err := a.Get(0, "/explain/"+function)
		if err != nil || json.Unmarshal(body, &explanation) != nil || len(explanation.Schedules) != 1 {
			a.t.Fatalf("explanation of %s = %s, %v, want JSON with one schedule", function, body, err)
		}
		return explanation.Schedules[0].Last
	}
	a.waitUntilAsleep(function)
	if call := lastCall(); call != nil {
		a.t.Fatalf("the call was due before %s had gone to sleep: %+v", function, call)
	}
	a.Eventually(3*time.Minute, "the scheduled call succeeds", func() error {
		if call := lastCall(); call == nil || call.State != "Succeeded" {
			return fmt.Errorf("it is %+v", call)
		}
		return nil
	})
}

func TestDjangoGetsScheduledCall(t *testing.T) {
	t.Parallel()
	const python = "/usr/bin/python3"
	if exec.CommandContext(t.Context(), python, "-c", "import django").Run() != nil {
		t.Skip("not installed: apt-get install --no-install-recommends python3-django")
	}
	dir := t.TempDir()
	runCommand(t, dir, python, "-m", "django", "startproject", "shop", ".")
	writeFile(t, dir, "shop/production.py", []byte(`from .settings import *
DEBUG = False
ALLOWED_HOSTS = ["shop.example.com"]
`))
	writeFile(t, dir, "shop/urls.py", []byte(`from django.http import HttpResponse
from django.urls import path
from django.views.decorators.csrf import csrf_exempt

@csrf_exempt
def cleanup(request):
    with open("cleaned", "w") as file:
        file.write(request.get_host())
    return HttpResponse()

urlpatterns = [path("cleanup", cleanup)]
`))
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Functions: fmt.Sprintf(`  shop:
    command: [%s, manage.py, runserver, --noreload, --settings, shop.production, "127.0.0.1:{port}"]
    workingDirectory: %q
    health: {tcp: true}
    annotations:
      SlimFaas/Function: "true"
      SlimFaas/IdleTimeout: 1s
      SlimFaas/Host: shop.example.com
      SlimFaas/Schedules: %s
`, python, dir, scheduleSoon("POST", "/cleanup")),
	})
	(&exampleApp{Cluster: c, t: t}).expectScheduledCallFromSleep("shop")
	expectFileContent(t, dir, "cleaned", []byte("shop.example.com"))
}

// WordPress runs its own events only from wp-cron.php. A plugin has one that is always due.
func TestWordPressGetsScheduledCall(t *testing.T) {
	t.Parallel()
	requirePrograms(t, "apache2=libapache2-mod-php", "mariadbd=mariadb-server")
	if !fileExists("/usr/share/wordpress/wp-load.php") {
		t.Skip("not installed: apt-get install --no-install-recommends wordpress wordpress-theme-twentytwentythree")
	}
	dir := copyExample(t, "wordpress")
	runCommand(t, dir, "./install.sh")
	runCommand(t, dir, "sed", "-i", "1s/$/ define('WP_HTTP_BLOCK_EXTERNAL', true); define('DISABLE_WP_CRON', true);/",
		"site/wp-config.php")
	plugins := filepath.Join(dir, "site", "wp-content", "mu-plugins")
	if err := os.MkdirAll(plugins, 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(plugins, "event.php"), []byte(`<?php
add_action('cleanup', fn() => file_put_contents(WP_CONTENT_DIR . '/uploads/cleaned', $_SERVER['HTTP_HOST']));
add_action('wp_install', fn() => wp_schedule_single_event(time(), 'cleanup'));
`), 0o644); err != nil {
		t.Fatal(err)
	}
	c := cluster.Start(t, cluster.Options{
		Queues: 1,
		Before: []string{filepath.Join(dir, "slimfaas.local.yaml")},
		Functions: "  wordpress: {annotations: {SlimFaas/IdleTimeout: 1s, SlimFaas/Schedules: " +
			scheduleSoon("GET", "/wp-cron.php") + "}}\n",
	})
	app := &exampleApp{c, t, c.URL(0)[strings.LastIndexByte(c.URL(0), ':')+1:]}
	form := url.Values{
		"weblog_title": {"Notes"}, "user_name": {"ada"}, "admin_email": {"ada@example.com"},
		"admin_password": {"analytical engine"}, "admin_password2": {"analytical engine"},
	}
	client := &http.Client{Transport: loopbackTransport}
	response, err := client.PostForm(app.urlFor("wp.localhost", "/wp-admin/install.php?step=2"), form)
	if err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("response to the installation request = %v, %v, want 200", response, err)
	}
	_, _ = io.Copy(io.Discard, response.Body)
	response.Body.Close()
	app.expectScheduledCallFromSleep("wordpress")
	expectFileContent(t, dir, "site/wp-content/uploads/cleaned", []byte("wp.localhost"))
}
