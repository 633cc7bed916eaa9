package keys

// Local is the former name of AgentTokenFile.
//
// Deprecated: Use AgentTokenFile.
const Local = AgentTokenFile

// CertificateLife is the former name of CertificateValidity.
//
// Deprecated: Use CertificateValidity.
const CertificateLife = CertificateValidity

// Make is the former name of EnsureSecrets.
//
// Deprecated: Use EnsureSecrets.
func Make(dir string) error {
	return EnsureSecrets(dir)
}

// Certify is the former name of ProvisionProcess.
//
// Deprecated: Use ProvisionProcess.
func Certify(dir, role, name string, extraNames ...string) error {
	return ProvisionProcess(dir, role, name, extraNames...)
}
