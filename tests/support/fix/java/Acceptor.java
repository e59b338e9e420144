import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.ArrayList;
import java.util.List;
import org.apache.mina.core.filterchain.IoFilterAdapter;
import org.apache.mina.core.session.IoSession;
import quickfix.*;
import quickfix.field.*;
import quickfix.mina.SessionConnector;

/**
 * A QuickFIX/J acceptor that acknowledges each order as `desk.py` does. Its argument is a file of settings.
 * It prints one line when it listens, and ends with its standard input. Each line of input names a counterparty, and
 * the answer says whether its session has a connection.
 */
public final class Acceptor extends ApplicationAdapter {
    private final SessionSettings settings;
    private long ids;

    private Acceptor(SessionSettings settings) {
        this.settings = settings;
    }

    public static void main(String[] arguments) throws Exception {
        SessionSettings settings = new SessionSettings(arguments[0]);
        MessageStoreFactory stores =
                settings.isSetting("FileStorePath") ? new FileStoreFactory(settings) : new MemoryStoreFactory();
        LogFactory logs = settings.isSetting("FileLogPath") ? new FileLogFactory(settings) : new SLF4JLogFactory(settings);
        SocketAcceptor acceptor = new SocketAcceptor(new Acceptor(settings), stores, settings, logs, new DefaultMessageFactory());
        acceptor.setIoFilterChainBuilder(chain -> chain.addLast("old connections", new OldConnections()));
        acceptor.start();
        System.out.println("listening");
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(name -> System.out.println(
                acceptor.getManagedSessions().stream()
                        .anyMatch(one -> one.getSessionID().getTargetCompID().equals(name) && one.hasResponder())));
        Runtime.getRuntime().halt(0);
    }

    /** QuickFIX/J may take the end of a connection that it has closed for the end of the next one, if that comes at once. */
    private static final class OldConnections extends IoFilterAdapter {
        @Override
        public void sessionClosed(NextFilter next, IoSession connection) {
            Session session = (Session) connection.getAttribute(SessionConnector.QF_SESSION);
            if (session != null && !String.valueOf(connection.getRemoteAddress()).equals(session.getRemoteAddress())) {
                connection.removeAttribute(SessionConnector.QF_SESSION);
            }
            next.sessionClosed(connection);
        }
    }

    @Override
    public void fromAdmin(Message message, SessionID session) throws FieldNotFound, RejectLogon {
        String password;
        try {
            password = settings.getSessionProperties(session).getProperty("Password");
        } catch (ConfigError error) {
            throw new IllegalStateException(error);
        }
        boolean isLogon = message.getHeader().getString(MsgType.FIELD).equals(MsgType.LOGON);
        if (isLogon && password != null && !password.equals(message.getOptionalString(Password.FIELD).orElse(null))) {
            throw new RejectLogon("Wrong password");
        }
    }

    @Override
    public void fromApp(Message order, SessionID session) throws FieldNotFound, UnsupportedMessageType {
        String type = order.getHeader().getString(MsgType.FIELD);
        if (type.equals(MsgType.BUSINESS_MESSAGE_REJECT)) {
            return;
        }
        if (!type.equals(MsgType.ORDER_SINGLE)) {
            throw new UnsupportedMessageType();
        }
        Message report = new Message();
        report.getHeader().setString(MsgType.FIELD, MsgType.EXECUTION_REPORT);
        for (int tag : new int[] {ClOrdID.FIELD, Symbol.FIELD, Side.FIELD}) {
            report.setString(tag, order.getString(tag));
        }
        report.setDecimal(LeavesQty.FIELD, order.getDecimal(OrderQty.FIELD));
        report.setDecimal(Price.FIELD, order.getDecimal(Price.FIELD));
        report.setString(OrderID.FIELD, Long.toString(++ids));
        report.setString(ExecID.FIELD, Long.toString(ids));
        for (int tag : new int[] {ExecType.FIELD, OrdStatus.FIELD, CumQty.FIELD, AvgPx.FIELD}) {
            report.setString(tag, "0");
        }
        if (session.getBeginString().equals(FixVersions.BEGINSTRING_FIX42)) {
            report.setString(ExecTransType.FIELD, "0");
        }
        String groups = describeGroups(order);
        if (!groups.isEmpty()) {
            report.setString(Text.FIELD, groups);
        }
        if (order.isSetField(EncodedText.FIELD)) {
            report.setInt(EncodedTextLen.FIELD, order.getString(EncodedText.FIELD).length());
            report.setString(EncodedText.FIELD, order.getString(EncodedText.FIELD));
        }
        Session.lookupSession(session).send(report);
    }

    private static String describeGroups(Message order) throws FieldNotFound {
        List<String> words = new ArrayList<>();
        for (Group allocation : order.getGroups(NoAllocs.FIELD)) {
            words.add(allocation.getString(AllocAccount.FIELD));
        }
        for (Group party : order.getGroups(NoPartyIDs.FIELD)) {
            StringBuilder word = new StringBuilder(party.getString(PartyID.FIELD));
            for (Group part : party.getGroups(NoPartySubIDs.FIELD)) {
                word.append('/').append(part.getString(PartySubID.FIELD));
            }
            words.add(word.toString());
        }
        return String.join(",", words);
    }
}
