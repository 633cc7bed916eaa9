package command

import "github.com/slimfaas/slimfaas/shared/job"

// jobsSettingProblems returns what is ignored of SCALER_JOBS_CONFIGURATION, for `slimfaas doctor`.
func jobsSettingProblems(text string) []string {
	problems, warnings := job.CheckSetting(text)
	return append(problems, warnings...)
}
