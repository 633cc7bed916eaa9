package function

// TLSReason says why a function with RequiresTLS cannot be called, in words that any caller may see.
const TLSReason = "its HttpTransport.UseTls asks for TLS, which SlimFaas does not speak to functions"

// readTransport reads HttpTransport of SlimFaas/Configuration into spec. No mistake in it stops the function.
func readTransport(configuration section, spec *Specification) {
	diag := configuration.diag
	var s section
	diag.tolerateProblemsOf("calls use HTTP/1.1", func() {
		s, _ = configuration.section("HttpTransport")
		// The order gives the numbers that SlimFaas for .NET also accepts.
		protocol := s.word("Protocol", "Http11", "Http2OrLower", "Http2", "H2c", "Auto")
		if protocol == "Http2" {
			s.reportInvalid("Protocol", protocol, "H2c for HTTP/2, because Http2 needs TLS")
		}
		spec.H2C = protocol == "H2c"
	})
	diag.tolerateProblemsOf("the function gets no calls, because they would go out in clear text", func() {
		// Only a clear false allows clear text.
		if useTLS, _ := s.get("UseTls"); useTLS != nil && useTLS != false {
			spec.RequiresTLS = true
			s.reportInvalid("UseTls", useTLS, "false, because SlimFaas speaks no TLS to functions: serve plain HTTP, or "+
				"remove the field and pass TLS through a TCP port of %s", AnnotationListen)
		}
	})
	s.warnIgnoredFields("SlimFaas opens the connections that the calls need",
		"MaxConnectionsPerServer", "EnableMultipleHttp2Connections")
	s.warnUnknownFields()
}
