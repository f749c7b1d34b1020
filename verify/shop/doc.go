// Package shop runs examples/shop in real processes beside a real PostgreSQL, through crashes,
// failovers and overloads. After each, it compares the customers' answers, the provider's charges,
// the orders, the stock and the booked events. It also follows the shop's README.
//
// The overloads and the standby that is cut off take about two minutes, and need a flag:
//
//	go -C verify test -v ./shop -long
package shop
