package apps

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestWordPress installs WordPress in a browser, logs in, and publishes and reads a post, both on its own
// host name and in a subdirectory. WordPress derives all links and redirects from the Host and path of the
// first visit.
func TestWordPress(t *testing.T) {
	requirePrograms(t, "apache2=libapache2-mod-php", "mariadbd=mariadb-server", "python3", "chromium")
	if !fileExists("/usr/share/wordpress/wp-load.php") {
		t.Skip("not installed: apt-get install --no-install-recommends wordpress wordpress-theme-twentytwentythree")
	}
	dir := copyExample(t, "wordpress")
	runCommand(t, dir, "./install.sh")
	config, err := os.ReadFile(filepath.Join(dir, "site", "wp-config.php"))
	if err != nil {
		t.Fatal(err)
	}
	// Without a network, every admin page would wait for wordpress.org to time out.
	offlineConfig := strings.Replace(string(config), "<?php", "<?php define( 'WP_HTTP_BLOCK_EXTERNAL', true );", 1)
	if err := os.WriteFile(filepath.Join(dir, "site", "wp-config.php"), []byte(offlineConfig), 0o644); err != nil {
		// Apache reads it as another user
		t.Fatal(err)
	}
	app := startExample(t, dir, map[string]int{"mariadb": 15, "wordpress": 10, "blog": 10})
	for _, c := range []struct{ name, function, baseURL string }{
		{"on its own host name", "wordpress", app.urlFor("wp.localhost", "/")},
		{"in a subdirectory", "blog", app.urlFor("localhost", "/function/blog/")},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := openBrowser(t)
			b.navigate(c.baseURL)
			b.expectURL(c.baseURL + "wp-admin/install.php")
			b.navigate(c.baseURL + "wp-admin/install.php?step=1") // skip the language step, which appears only with a network
			b.waitForText("h1", "Welcome")
			b.fillField("#weblog_title", "Notes")
			b.fillField("#user_login", "ada")
			b.fillField("#pass1", "analytical engine")
			b.fillField("#admin_email", "ada@example.com")
			b.click("#submit")
			b.waitForText("h1", "Success!")

			app.waitUntilAsleep("mariadb", c.function)
			b.navigate(c.baseURL + "wp-login.php")
			b.fillField("#user_login", "ada")
			b.fillField("#user_pass", "analytical engine")
			b.click("#wp-submit")
			b.waitForText("h1", "Dashboard")
			b.expectURL(c.baseURL + "wp-admin/")

			app.waitUntilAsleep("mariadb", c.function)
			b.navigate(c.baseURL + "wp-admin/post-new.php")
			b.waitForText("body", "Publish")
			if _, err := evaluate[bool](b, `wp.data.dispatch('core/editor').editPost({title: 'First note',
				content: 'Written after a nap', status: 'publish'}), wp.data.dispatch('core/editor').savePost(), true`); err !=
				nil {
				t.Fatalf("writing with the editor: %v\n%s", err, b.describePage())
			}
			b.waitForJS("wp.data.select('core/editor').isCurrentPostPublished() && " +
				"!wp.data.select('core/editor').isSavingPost()")

			app.waitUntilAsleep("mariadb", c.function)
			b.navigate(c.baseURL)
			b.waitForText("body", "First note")
			b.click(".wp-block-post-title a")
			b.waitForText("h1", "First note")
			b.waitForText("body", "Written after a nap")
		})
	}
}
