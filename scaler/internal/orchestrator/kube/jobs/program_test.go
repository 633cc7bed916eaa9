package jobs

import (
	"strings"
	"testing"
)

func TestArgsChooseProgramOfPodWithOnlyArgs(t *testing.T) {
	for _, c := range []struct {
		command, args string
		want          bool
	}{{"", "node report.js", true}, {"report", "--all", false}, {"report", "", false}, {"", "", false}} {
		cron := testCronJob()
		main := &cron.Spec.JobTemplate.Spec.Template.Spec.Containers[0]
		main.Command, main.Args = strings.Fields(c.command), strings.Fields(c.args)
		if got, _ := configurationFromCronJob(cron); got.ArgsChooseProgram != c.want {
			t.Errorf("ArgsChooseProgram with command %q and args %q = %t, want %t", c.command, c.args, !c.want, c.want)
		}
	}
}
