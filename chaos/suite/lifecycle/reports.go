package lifecycle

// checkReports reads a tenant's reports after an erasure. Its own must not name the user, and the operator's names nobody.
func (s *sequence) checkReports(t *tenant, erased string) {
	own, err := t.client.Report(s.ctx, nil)
	s.must(err)
	for _, user := range own.Users {
		equal(s, "whether the report names the erased user", string(user.Name) == erased, false)
	}
	operators, err := s.admin.TenantReport(s.ctx, t.name, nil)
	s.must(err)
	for _, caller := range append(operators.Users, operators.Conversations...) {
		equal(s, "a name in the operator's report", string(caller.Name), "")
	}
}
