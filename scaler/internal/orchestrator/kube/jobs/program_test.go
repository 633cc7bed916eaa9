package jobs

import (
	"strings"
	"testing"

	"github.com/slimfaas/slimfaas/scaler/internal/orchestrator/kube/apiclient"
	"github.com/slimfaas/slimfaas/shared/job"
)

func TestExternalArgsNeedACommand(t *testing.T) {
	check := func(name string, c job.Configuration, wantRemedy string, acceptsKeyHolder bool) {
		t.Helper()
		c.Visibility = job.Public
		request := job.Request{Args: []string{"printenv"}}
		_, err := c.NewRun(request, job.AnonymousCaller)
		if (err == nil) != (wantRemedy == "") || (err != nil && !strings.Contains(err.Error(), wantRemedy)) {
			t.Errorf("%s: error for an anonymous caller = %v, want the remedy %q", name, err, wantRemedy)
		}
		if _, err := c.NewRun(request, job.KeyHolder); (err == nil) != acceptsKeyHolder {
			t.Errorf("%s: error for a key holder = %v, want none: %t", name, err, acceptsKeyHolder)
		}
	}
	for name, c := range map[string]struct {
		command, args, wantRemedy string
		acceptsKeyHolder          bool
	}{
		"only args":        {"", "node report.js", "command of the CronJob", false},
		"only an image":    {"", "", "command of the CronJob", true},
		"only a command":   {"report", "", "", true},
		"command and args": {"report", "--all", "", true},
	} {
		cron := testCronJob()
		main := &cron.Spec.JobTemplate.Spec.Template.Spec.Containers[0]
		main.Command, main.Args = strings.Fields(c.command), strings.Fields(c.args)
		configuration, _ := configurationFromCronJob(cron)
		check(name, configuration, c.wantRemedy, c.acceptsKeyHolder)
	}
	configured, _ := job.ParseConfigurations(`{"Configurations": {"etl": {"Image": "etl:1"}}}`)
	s := &session{catalog: catalog{scope: apiclient.Scope{Own: "sys", Watched: []string{"sys"}}, configuredJobs: configured}}
	definition, _ := s.lookupJob("etl")
	check("job of the setting", definition.Configuration, "to a CronJob", true)
}
