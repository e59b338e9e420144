import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.*;
import java.lang.reflect.Field;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import quickfix.*;
import quickfix.mina.initiator.IoSessionInitiator;

/**
 * A QuickFIX/J initiator that `quickfix.py` drives. Its arguments are a file of settings, and the milliseconds between
 * attempts to connect. Commands on standard input and events on standard output have one form: a line
 * `WORD SENDER_COMP_ID LENGTH`, and that many bytes. The line of an event also has the time of the host's monotonic
 * clock. The process ends with its standard input.
 */
public final class Initiator extends ApplicationAdapter implements LogFactory {
    private final OutputStream events = new FileOutputStream(FileDescriptor.out);

    public static void main(String[] arguments) throws Exception {
        SessionSettings settings = new SessionSettings(arguments[0]);
        Initiator application = new Initiator();
        SocketInitiator initiator = new SocketInitiator(
                application, new FileStoreFactory(settings), settings, application, new DefaultMessageFactory());
        initiator.start();
        Map<String, Session> sessions = new HashMap<>();
        for (IoSessionInitiator connection : initiator.getInitiators()) {
            Session session = Session.lookupSession(connection.getSessionID());
            sessions.put(session.getSessionID().getSenderCompID(), session);
            hurry(connection, session, Long.parseLong(arguments[1]));
        }
        InputStream commands = new BufferedInputStream(System.in);
        int code = 0;
        try {
            for (String line = readLine(commands); line != null; line = readLine(commands)) {
                String[] words = line.split(" ");
                String text = new String(commands.readNBytes(Integer.parseInt(words[2])), ISO_8859_1);
                execute(words[0], sessions.get(words[1]), text);
            }
        } catch (Exception error) {
            error.printStackTrace();
            code = 1;
        }
        Runtime.getRuntime().halt(code);
    }

    /** QuickFIX/J connects and logs on only at full seconds, and has no setting for that. This runs its own tasks more often. */
    private static void hurry(IoSessionInitiator connection, Session session, long everyMs) throws Exception {
        Runnable connect = (Runnable) read(connection, "reconnectTask");
        Runnable task = () -> {
            connect.run();
            try {
                if (session.hasResponder() && (!session.isLogonSent() || !session.isEnabled())) {
                    session.next();
                }
            } catch (IOException error) {
                session.getLog().onErrorEvent(error.toString());
            }
        };
        ((ScheduledExecutorService) read(connection, "executor")).scheduleWithFixedDelay(task, 0, everyMs, TimeUnit.MILLISECONDS);
    }

    private static Object read(Object owner, String name) throws ReflectiveOperationException {
        Field field = owner.getClass().getDeclaredField(name);
        field.setAccessible(true);
        return field.get(owner);
    }

    private static String readLine(InputStream input) throws IOException {
        StringBuilder line = new StringBuilder();
        for (int next = input.read(); next != '\n'; next = input.read()) {
            if (next < 0) {
                return null;
            }
            line.append((char) next);
        }
        return line.toString();
    }

    private static void execute(String command, Session session, String text) throws Exception {
        switch (command) {
            case "send" -> {
                DataDictionaryProvider dictionaries = session.getDataDictionaryProvider();
                String version = session.getSessionID().getBeginString();
                DataDictionary transport = dictionaries.getSessionDataDictionary(version);
                DataDictionary application = session.getSessionID().isFIXT()
                        ? dictionaries.getApplicationDataDictionary(session.getSenderDefaultApplicationVersionID())
                        : transport;
                Message message = new Message();
                message.fromString("8=" + version + "\0019=0\001" + text + "10=000\001", transport, application, false);
                session.send(message);
            }
            case "logout" -> session.logout();
            case "logon" -> session.logon();
            case "disconnect" -> session.disconnect("The test asked for it", false);
            case "expect" -> session.setNextTargetMsgSeqNum(Integer.parseInt(text));
            default -> throw new IllegalArgumentException(command);
        }
    }

    private synchronized void report(String kind, SessionID session, String text) {
        String line = kind + " " + session.getSenderCompID() + " " + text.length() + " " + System.nanoTime() + "\n";
        try {
            events.write((line + text).getBytes(ISO_8859_1));
        } catch (IOException error) {
            Runtime.getRuntime().halt(1);
        }
    }

    @Override
    public void onLogon(SessionID session) {
        report("logon", session, "");
    }

    @Override
    public void onLogout(SessionID session) {
        report("logout", session, "");
    }

    @Override
    public void fromApp(Message message, SessionID session) {
        report("delivered", session, message.toRawString());
    }

    @Override
    public Log create(SessionID session) {
        return new Log() {
            public void clear() {}

            public void onIncoming(String message) {
                report("in", session, message);
            }

            public void onOutgoing(String message) {
                report("out", session, message);
            }

            public void onEvent(String text) {
                report("note", session, text);
            }

            public void onErrorEvent(String text) {
                report("error", session, text);
            }
        };
    }
}
