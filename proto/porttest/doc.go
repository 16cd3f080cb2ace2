// Package porttest reserves ports for tests whose servers stop and start again. Without a reservation, another process
// could take the port while the server is stopped.
package porttest
