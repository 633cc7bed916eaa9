package tcprelay

import (
	"encoding/binary"
	"net/netip"
)

// ProxyHeader returns the header of version 2 of the PROXY protocol for a TCP connection from source to destination.
func ProxyHeader(source, destination netip.AddrPort) []byte {
	const (
		signature     = "\r\n\r\n\x00\r\nQUIT\n"
		version2Proxy = 0x21
		tcpOverIPv4   = 0x11
		tcpOverIPv6   = 0x21
	)
	from, to, family := source.Addr().Unmap(), destination.Addr().Unmap(), byte(tcpOverIPv4)
	if !from.Is4() || !to.Is4() {
		from, to, family = netip.AddrFrom16(from.As16()), netip.AddrFrom16(to.As16()), tcpOverIPv6
	}
	addresses := append(from.AsSlice(), to.AsSlice()...)
	addresses = binary.BigEndian.AppendUint16(addresses, source.Port())
	addresses = binary.BigEndian.AppendUint16(addresses, destination.Port())
	header := append([]byte(signature), version2Proxy, family)
	return append(binary.BigEndian.AppendUint16(header, uint16(len(addresses))), addresses...)
}
