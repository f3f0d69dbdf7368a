"""The keys that the image's systemd-networkd accepts in .network and .netdev files.

The table was made from the strings of the form "Section.Key" in the program's binary.
tests/machine/in_force_test.py compares the table with the image's binary.
"""

from __future__ import annotations

import re

_TABLE = """
[Address] AddPrefixRoute Address AutoJoin Broadcast DuplicateAddressDetection HomeAddress Label
    ManageTemporaryAddress NFTSet NetLabel Peer PreferredLifetime PrefixRoute RouteMetric Scope
[BFIFO] Handle LimitBytes Parent
[BandMultiQueueing] Handle Parent
[BareUDP] DestinationPort EtherType MinSourcePort
[BatmanAdvanced] Aggregation BridgeLoopAvoidance DistributedArpTable Fragmentation
    GatewayBandwidthDown GatewayBandwidthUp GatewayBandwithDown GatewayBandwithUp GatewayMode
    HopPenalty OriginatorIntervalSec RoutingAlgorithm
[Bond] ARPAllTargets ARPIPTargets ARPIntervalSec ARPMissedMax ARPValidate AdActorSystem
    AdActorSystemPriority AdSelect AdUserPortKey AllSlavesActive DownDelaySec
    DynamicTransmitLoadBalancing FailOverMACPolicy GratuitousARP LACPTransmitRate
    LearnPacketIntervalSec MIIMonitorSec MinLinks Mode PacketsPerSlave PeerNotifyDelaySec
    PrimaryReselectPolicy ResendIGMP TransmitHashPolicy UpDelaySec
[Bridge] AgeingTimeSec AllowPortToBeRoot Cost DefaultPVID FDBMaxLearned FastLeave ForwardDelaySec
    GroupForwardMask HairPin HelloTimeSec Isolated Learning MaxAgeSec MulticastFlood
    MulticastIGMPVersion MulticastQuerier MulticastRouter MulticastSnooping MulticastToUnicast
    NeighborSuppression Priority ProxyARP ProxyARPWiFi STP UnicastFlood UseBPDU VLANFiltering
    VLANProtocol
[BridgeFDB] AssociatedWith Destination MACAddress OutgoingInterface VLANId VNI
[BridgeMDB] MulticastGroupAddress VLANId
[BridgeVLAN] EgressUntagged PVID VLAN
[CAKE] AckFilter AutoRateIngress Bandwidth CompensationMode FirewallMark FlowIsolationMode Handle
    MPUBytes NAT OverheadBytes Parent PriorityQueueingPreset RTTSec SplitGSO UseRawPacketSize Wash
[CAN] BitRate BusErrorReporting ClassicDataLengthCode DataBitRate DataPhaseBufferSegment1
    DataPhaseBufferSegment2 DataPropagationSegment DataSamplePoint DataSyncJumpWidth
    DataTimeQuantaNSec FDMode FDNonISO ListenOnly Loopback OneShot PhaseBufferSegment1
    PhaseBufferSegment2 PresumeACK PropagationSegment RestartSec SamplePoint SyncJumpWidth
    Termination TimeQuantaNSec TripleSampling
[ClassfulMultiQueueing] Handle Parent
[ControlledDelay] CEThresholdSec ECN Handle IntervalSec PacketLimit Parent TargetSec
[DHCP] Anonymize ClientIdentifier CriticalConnection DUIDRawData DUIDType
    ForceDHCPv6PDOtherInformation Hostname IAID ListenPort RapidCommit RequestBroadcast RouteMetric
    RouteTable SendHostname UseDNS UseDomainName UseDomains UseHostname UseMTU UseNTP UseRoutes
    UseTimezone UserClass VendorClassIdentifier
[DHCPPrefixDelegation] Announce Assign ManageTemporaryAddress NFTSet NetLabel RouteMetric SubnetId
    Token UplinkInterface
[DHCPServer] BindToInterface BootFilename BootServerAddress BootServerName DNS DefaultLeaseTimeSec
    EmitDNS EmitLPR EmitNTP EmitPOP3 EmitRouter EmitSIP EmitSMTP EmitTimezone IPv6OnlyPreferredSec
    LPR MaxLeaseTimeSec NTP POP3 PersistLeases PoolOffset PoolSize RapidCommit RelayAgentCircuitId
    RelayAgentRemoteId RelayTarget Router SIP SMTP SendOption SendVendorOption ServerAddress
    Timezone UplinkInterface
[DHCPServerStaticLease] Address MACAddress
[DHCPv4] AllowList Anonymize BlackList ClientIdentifier CriticalConnection DUIDRawData DUIDType
    DenyList FallbackLeaseLifetimeSec Hostname IAID IPServiceType IPv6OnlyMode
    InitialAdvertisedReceiveWindow InitialCongestionWindow Label ListenPort MUDURL MaxAttempts
    NFTSet NetLabel QuickAck RapidCommit RequestAddress RequestBroadcast RequestOptions
    RouteMTUBytes RouteMetric RouteTable RoutesToDNS RoutesToNTP SendDecline SendHostname SendOption
    SendRelease SendVendorOption ServerPort SocketPriority UnassignedSubnetPolicy Use6RD
    UseCaptivePortal UseDNR UseDNS UseDomainName UseDomains UseGateway UseHostname UseMTU UseNTP
    UseRoutes UseSIP UseTimezone UserClass VendorClassIdentifier
[DHCPv6] DUIDRawData DUIDType ForceDHCPv6PDOtherInformation Hostname IAID MUDURL NFTSet NetLabel
    PrefixDelegationHint RapidCommit RequestOptions RouteMetric SendHostname SendOption SendRelease
    SendVendorOption UnassignedSubnetPolicy UseAddress UseCaptivePortal UseDNR UseDNS
    UseDelegatedPrefix UseDomains UseHostname UseNTP UserClass VendorClass WithoutRA
[DHCPv6PrefixDelegation] Announce Assign ManageTemporaryAddress RouteMetric SubnetId Token
[DeficitRoundRobinScheduler] Handle Parent
[DeficitRoundRobinSchedulerClass] ClassId Parent QuantumBytes
[EnhancedTransmissionSelection] Bands Handle Parent PriorityMap QuantumBytes StrictBands
[FairQueueing] Buckets CEThresholdSec FlowLimit InitialQuantum InitialQuantumBytes MaximumRate
    OrphanMask Pacing PacketLimit Quantum QuantumBytes
[FairQueueingControlledDelay] CEThresholdSec ECN Flows Handle IntervalSec MemoryLimit
    MemoryLimitBytes PacketLimit Parent Quantum QuantumBytes TargetSec
[FlowQueuePIE] Handle PacketLimit Parent
[FooOverUDP] Encapsulation Local Peer PeerPort Port Protocol
[GENEVE] DestinationPort FlowLabel IPDoNotFragment Id InheritInnerProtocol Remote TOS TTL
    UDP6ZeroCheckSumRx UDP6ZeroCheckSumTx UDP6ZeroChecksumRx UDP6ZeroChecksumTx UDPChecksum
[GenericRandomEarlyDetection] DefaultVirtualQueue GenericRIO Handle Parent VirtualQueues
[HeavyHitterFilter] Handle PacketLimit Parent
[HierarchyTokenBucket] DefaultClass Handle Parent RateToQuantum
[HierarchyTokenBucketClass] BufferBytes CeilBufferBytes CeilRate ClassId MTUBytes OverheadBytes
    Parent Priority QuantumBytes Rate
[IPVLAN] Flags Mode
[IPVTAP] Flags Mode
[IPoIB] IgnoreUserspaceMulticastGroups Mode PartitionKey
[IPv6AcceptRA] BlackList DHCPv6Client DenyList NFTSet NetLabel PrefixAllowList PrefixDenyList
    QuickAck RouteAllowList RouteDenyList RouteMetric RouteTable RouterAllowList RouterDenyList
    Token UseAutonomousPrefix UseCaptivePortal UseDNR UseDNS UseDomains UseGateway UseHopLimit
    UseICMP6RateLimit UseMTU UseOnLinkPrefix UsePREF64 UseReachableTime UseRedirect
    UseRetransmissionTime UseRoutePrefix
[IPv6AddressLabel] Label Prefix
[IPv6PREF64Prefix] LifetimeSec Prefix
[IPv6Prefix] AddressAutoconfiguration Assign OnLink PreferredLifetimeSec Prefix RouteMetric Token
    ValidLifetimeSec
[IPv6PrefixDelegation] DNS DNSLifetimeSec Domains EmitDNS EmitDomains Managed OtherInformation
    RouterLifetimeSec RouterPreference
[IPv6RoutePrefix] LifetimeSec Route
[IPv6SendRA] DNS DNSLifetimeSec Domains EmitDNS EmitDomains HomeAgent HomeAgentLifetimeSec
    HomeAgentPreference HopLimit Managed OtherInformation ReachableTimeSec RetransmitSec
    RouterLifetimeSec RouterPreference UplinkInterface
[L2TP] EncapsulationType Local PeerTunnelId Remote TunnelId UDP6CheckSumRx UDP6CheckSumTx
    UDPCheckSum UDPDestinationPort UDPSourcePort
[L2TPSession] Layer2SpecificHeader Name PeerSessionId SessionId
[LLDP] MUDURL
[Link] ARP ActivationPolicy AllMulticast Group MACAddress MTUBytes Multicast Promiscuous
    RequiredFamilyForOnline RequiredForOnline Unmanaged
[MACVLAN] BroadcastMulticastQueueLength BroadcastQueueThreshold Mode SourceMACAddress
[MACVTAP] Mode SourceMACAddress
[MACsec] Encrypt Port
[MACsecReceiveAssociation] Activate Key KeyFile KeyId MACAddress PacketNumber Port
[MACsecReceiveChannel] MACAddress Port
[MACsecTransmitAssociation] Activate Key KeyFile KeyId PacketNumber UseForEncoding
[Match] Architecture BSSID Credential Driver Firmware Host KernelCommandLine KernelVersion Kind
    MACAddress Name Path PermanentMACAddress Property SSID Type Virtualization WLANInterfaceType
[Neighbor] Address LinkLayerAddress MACAddress
[NetDev] Description Kind MACAddress MTUBytes Name
[Network] ActiveSlave Address BatmanAdvanced BindCarrier Bond Bridge ConfigureWithoutCarrier DHCP
    DHCPPrefixDelegation DHCPServer DHCPv6PrefixDelegation DNS DNSDefaultRoute DNSOverTLS DNSSEC
    DNSSECNegativeTrustAnchors DefaultRouteOnDevice Description Domains EmitLLDP Gateway IPForward
    IPMasquerade IPVLAN IPVTAP IPoIB IPv4AcceptLocal IPv4Forwarding IPv4LL IPv4LLRoute
    IPv4LLStartAddress IPv4ProxyARP IPv4ProxyARPPrivateVLAN IPv4ReversePathFilter IPv4RouteLocalnet
    IPv6AcceptRA IPv6AcceptRouterAdvertisements IPv6DuplicateAddressDetection IPv6Forwarding
    IPv6HopLimit IPv6LinkLocalAddressGenerationMode IPv6MTUBytes IPv6PrefixDelegation
    IPv6PrivacyExtensions IPv6ProxyNDP IPv6ProxyNDPAddress IPv6RetransmissionTimeSec IPv6SendRA
    IPv6StableSecretAddress IPv6Token IgnoreCarrierLoss KeepConfiguration KeepMaster L2TP LLDP LLMNR
    LinkLocalAddressing MACVLAN MACVTAP MACsec ManageForeignNextHops ManageForeignRoutes
    ManageForeignRoutingPolicyRules MulticastDNS MulticastIGMPVersion NTP PrimarySlave ProxyARP
    RouteTable SpeedMeter SpeedMeterIntervalSec Tunnel UseDomains VLAN VRF VXLAN Xfrm
[NetworkEmulator] DelayJitterSec DelaySec DuplicateRate Handle LossRate PacketLimit Parent
[NextHop] Blackhole Family Gateway Group Id OnLink
[PFIFO] Handle PacketLimit Parent
[PFIFOFast] Handle Parent
[PFIFOHeadDrop] Handle PacketLimit Parent
[Peer] MACAddress Name
[QDisc] Handle Parent
[QuickFairQueueing] Handle Parent
[QuickFairQueueingClass] ClassId MaxPacketBytes Parent Weight
[Route] Destination FastOpenNoCookie Gateway GatewayOnLink GatewayOnlink HopLimit IPv6Preference
    InitialAdvertisedReceiveWindow InitialCongestionWindow MTUBytes Metric MultiPathRoute NextHop
    PreferredSource Protocol QuickAck Scope Source TCPAdvertisedMaximumSegmentSize
    TCPCongestionControlAlgorithm TCPRetransmissionTimeoutSec TTLPropagate Table Type
[RoutingPolicyRule] DestinationPort Family FirewallMark From GoTo IPProtocol IncomingInterface
    InvertRule L3MasterDevice OutgoingInterface Priority SourcePort SuppressInterfaceGroup
    SuppressPrefixLength Table To Type TypeOfService User
[SR-IOV] LinkState MACAddress MACSpoofCheck QualityOfService QueryReceiveSideScaling Trust VLANId
    VLANProtocol VirtualFunction
[StochasticFairBlue] Handle PacketLimit Parent
[StochasticFairnessQueueing] Handle Parent PerturbPeriodSec
[Tap] Group KeepCarrier MultiQueue OneQueue PacketInfo User VNetHeader
[TokenBucketFilter] Burst BurstBytes Handle LatencySec LimitBytes LimitSize MPUBytes MTUBytes Parent
    PeakRate Rate
[TrafficControlQueueingDiscipline] NetworkEmulatorDelayJitterSec NetworkEmulatorDelaySec
    NetworkEmulatorDuplicateRate NetworkEmulatorLossRate NetworkEmulatorPacketLimit Parent
[TrivialLinkEqualizer] Handle Id Parent
[Tun] Group KeepCarrier MultiQueue OneQueue PacketInfo User VNetHeader
[Tunnel] AllowLocalRemote AssignToLoopback CopyDSCP DiscoverPathMTU ERSPANDirection ERSPANHardwareId
    ERSPANIndex ERSPANVersion Encapsulation EncapsulationLimit External FOUDestinationPort
    FOUSourcePort FooOverUDP IPv6FlowLabel IPv6RapidDeploymentPrefix ISATAP IgnoreDontFragment
    Independent InputKey Key Local Mode OutputKey Remote SerializeTunneledPackets TOS TTL
[VLAN] EgressQOSMaps GVRP Id IngressQOSMaps LooseBinding MVRP Protocol ReorderHeader
[VRF] Table TableId
[VXCAN] Peer
[VXLAN] ARPProxy DestinationPort FDBAgeingSec FlowLabel GenericProtocolExtension Group
    GroupPolicyExtension IPDoNotFragment Id Independent L2MissNotification L3MissNotification Local
    MacLearning MaximumFDBEntries PortRange ReduceARPProxy Remote RemoteChecksumRx RemoteChecksumTx
    RouteShortCircuit TOS TTL UDP6ZeroCheckSumRx UDP6ZeroCheckSumTx UDP6ZeroChecksumRx
    UDP6ZeroChecksumTx UDPCheckSum UDPChecksum VNI
[WLAN] PhysicalDevice Type WDS
[WireGuard] FirewallMark FwMark ListenPort PrivateKey PrivateKeyFile RouteMetric RouteTable
[WireGuardPeer] AllowedIPs Endpoint PersistentKeepalive PresharedKey PresharedKeyFile PublicKey
    PublicKeyFile RouteMetric RouteTable
[Xfrm] Independent InterfaceId
"""
KEYS: dict[str, list[str]] = {
    section: keys.split() for section, keys in re.findall(r"\[(.+?)]([^[]+)", _TABLE)
}
"""The keys of each section."""


def accepted(section: str) -> set[str]:
    """Return the keys that a section may have. An empty set means that the section is unknown.

    Some sections are missing from the table, because the linker stores a string only once if it is
    the end of a longer one. For example, "PIE.Parent" exists only as the end of
    "FlowQueuePIE.Parent". So [PIE] gets the keys of every section whose name ends in "PIE".
    """
    return {key for name, keys in KEYS.items() if name.endswith(section) for key in keys}
