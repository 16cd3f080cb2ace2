// Package browsertest drives Chromium in the integration tests of web pages. Its code has the build tag integration, so
// other builds do not compile the DevTools protocol.
package browsertest
