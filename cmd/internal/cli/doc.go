// Package cli holds the code that the commands of vipkv share, and the command context.
//
//   - app.go: the type App, with the standard streams and the global flags, and the functions that open a client.
//   - output.go: the functions that print results, as text or as JSON.
//   - exit.go: the exit codes, and Usagef and Failf, which create errors. Both take a hint before the format string. A
//     hint is advice for the user, and is printed below the error message.
//
// The other commands are in the packages below this one, which follow the headings of `vipkv --help`. Each exports a
// function Commands, which cmd/vipkv calls. Most files are named after the command that they implement: data/kv_put.go
// has `vipkv kv put`. The function that builds a command has a name that begins with "new".
//
// Code that belongs to the subject of one group stays there, even if another group needs it. For example, tenants
// imports copies to clone a tenant, and monitor imports start to read a node's configuration.
//
// Tests of a package's functions are in that package. Tests that run command lines are in cmd/vipkv.
package cli
