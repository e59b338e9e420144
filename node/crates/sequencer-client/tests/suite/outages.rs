//! Real nodes on networks that lose packets, and with a name server that does not reply.
//!
//! Real: nodes, clients, and the kernel's TCP with its timers. Each test has a network namespace of its own and decides which packets are lost. The time
//! limits are wide, because the host may be busy; the failures that they detect take much longer.

use std::net::UdpSocket;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::time::{Duration, Instant};

use crate::kit::{Cluster, LIMIT, poll_until, wait_until};
use crate::network::{Network, replace_file};
use sequencer_client::{Client, ClientError, Record, SessionSettings, Settings, SubscribeAt};
use sequencer_wire::Position;

/// The cluster elects a leader within two seconds of the network's recovery; a busy host may take longer.
const SOON: Duration = Duration::from_secs(5);

fn open_client(cluster: &Cluster) -> Client {
    let mut client = Client::new(Settings { tcp_only: true, ..cluster.settings() }).expect("good settings");
    client.open_session(SessionSettings::new("outages")).expect("good settings");
    client
}

/// Publishes one record and waits until it is acknowledged.
fn publish(client: &mut Client, limit: Duration) {
    let start = Instant::now();
    let record = Record { schema_id: 0, schema_version: 0, cause: Position(0), payload: b"one" };
    match client.publish(&record) {
        Ok(_) | Err(ClientError::WindowFull { .. }) => {}
        Err(error) => panic!("{error}"),
    }
    poll_until(client, &mut |_| {}, |client| client.unacknowledged() == 0);
    assert!(start.elapsed() < limit, "an acknowledgement took {:?}", start.elapsed());
}

#[test]
fn a_leader_comes_soon_after_an_outage_and_clients_go_on() {
    let Some(network) = Network::enter() else { return };
    let cluster = Cluster::start(3);
    let mut client = open_client(&cluster);
    client.subscribe(None, SubscribeAt::Any, true);
    publish(&mut client, LIMIT);
    poll_until(&mut client, &mut |_| {}, |client| client.subscribed_to().is_some());
    network.lose("");
    // TCP retransmits lost packets after 0.2 s, 0.6 s and so on. The sixth retransmission comes after 12.6 s, and the next one not before 25.4 s.
    let outage = Instant::now();
    while outage.elapsed() < Duration::from_secs(16) {
        client.poll(Some(Duration::from_millis(100)), &mut |_| {}).expect("the poll works");
    }
    assert_eq!(cluster.leader(), None);
    let read_before = client.subscribed_to();
    network.heal();
    wait_until("leader after the outage", SOON, || cluster.leader());
    publish(&mut client, Duration::from_secs(10));
    poll_until(&mut client, &mut |_| {}, |client| client.subscribed_to() > read_before);
}

#[test]
fn a_client_on_the_host_of_a_node_needs_no_network() {
    let Some(network) = Network::enter() else { return };
    let cluster = Cluster::start(1);
    network.lose("");
    let mut client = Client::new(cluster.settings()).expect("good settings");
    client.open_session(SessionSettings::new("local")).expect("good settings");
    publish(&mut client, LIMIT);
}

#[test]
fn a_client_ignores_the_unix_socket_of_another_user() {
    let Some(_network) = Network::enter() else { return };
    let mut cluster = Cluster::start(1);
    cluster.stop_node(0, false);
    let name =
        SocketAddr::from_abstract_name(format!("sequencer/{}", cluster.addresses()[0])).expect("a name");
    let as_other_user = move || {
        rustix::thread::set_thread_uid(rustix::thread::Uid::from_raw(12345)).expect("root may do that");
        UnixListener::bind_addr(&name).expect("the name is free")
    };
    let _silent = std::thread::spawn(as_other_user).join().expect("it listens");
    cluster.start_node(0);
    let mut client = Client::new(cluster.settings()).expect("good settings");
    client.open_session(SessionSettings::new("local")).expect("good settings");
    publish(&mut client, LIMIT);
}

#[test]
fn followers_notice_that_the_connection_between_them_is_dead() {
    let Some(network) = Network::enter() else { return };
    let mut cluster = Cluster::start(3);
    let leader = wait_until("leader", LIMIT, || cluster.leader());
    let others: Vec<usize> = (0..3).filter(|index| *index != leader).collect();
    wait_until("connection between the followers", LIMIT, || {
        let status = cluster.status(others[1])?;
        (status["members"][others[0]]["is_connected"] == true).then_some(())
    });
    // The member with the higher id has connected to the one with the lower id. A device between them forgets the connection, as a firewall does with idle
    // ones.
    let port = cluster.addresses()[others[0]].rsplit_once(':').expect("a port").1.parse().expect("a number");
    assert!(network.forget_connections_to(port) > 0);
    cluster.stop_node(leader, false);
    wait_until("leader without the old one", Duration::from_secs(10), || cluster.leader());
}

#[test]
fn a_client_leaves_a_node_that_it_cannot_hear_any_more() {
    let Some(network) = Network::enter() else { return };
    let cluster = Cluster::start(3);
    let mut client = open_client(&cluster);
    publish(&mut client, LIMIT);
    let leader = wait_until("leader", LIMIT, || cluster.leader());
    let port = cluster.addresses()[leader].rsplit_once(':').expect("a port").1.parse().expect("a number");
    assert!(network.forget_connections_to(port) > 0);
    publish(&mut client, Duration::from_secs(15));
}

#[test]
fn nobody_waits_for_a_name_server() {
    let Some(_network) = Network::enter() else { return };
    let directory = tempfile::tempdir().expect("a directory");
    let hosts = |text: &str| replace_file(directory.path(), "/etc/hosts", text);
    hosts("127.0.0.1 localhost n1 n2 n3\n");
    replace_file(directory.path(), "/etc/resolv.conf", "nameserver 127.0.0.1\n");
    replace_file(directory.path(), "/etc/nsswitch.conf", "hosts: files dns\n");
    let _silent = UdpSocket::bind("127.0.0.1:53").expect("a name server's port");
    let mut cluster = Cluster::start_on(&["n1", "n2", "n3"]);
    let mut client = open_client(&cluster);
    publish(&mut client, LIMIT);
    // A member stops, and its host name disappears. Both other members and the client try to connect to it.
    cluster.stop_node(0, false);
    std::fs::write(directory.path().join("-etc-hosts"), "127.0.0.1 localhost n2 n3\n").expect("a file");
    for _ in 0..30 {
        publish(&mut client, SOON);
        client.poll(Some(Duration::from_millis(100)), &mut |_| {}).expect("the poll works");
    }
    let mut other = open_client(&cluster);
    publish(&mut other, Duration::from_secs(10));
    // The member returns with another address.
    std::fs::write(directory.path().join("-etc-hosts"), "127.0.0.1 localhost n2 n3\n127.0.0.2 n1\n")
        .expect("a file");
    cluster.start_node(0);
    wait_until("connections to the member's new address", LIMIT, || {
        let is_connected = |index: usize| Some(cluster.status(index)?["members"][0]["is_connected"] == true);
        (is_connected(1)? && is_connected(2)?).then_some(())
    });
}
