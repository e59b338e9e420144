import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.time.LocalDateTime;
import java.util.ArrayList;
import java.util.List;
import org.apache.mina.core.buffer.IoBuffer;
import org.apache.mina.core.session.DummySession;
import org.apache.mina.core.session.IoSession;
import org.apache.mina.core.filterchain.IoFilter;
import org.apache.mina.filter.codec.ProtocolDecoderOutput;
import quickfix.*;
import quickfix.field.*;
import quickfix.mina.message.FIXMessageDecoder;

/** QuickFIX/J's side of `codec.py`, with the arguments and the lines of `sequencer-fix/examples/measure.rs`. */
public final class Codec implements ProtocolDecoderOutput {
    private static volatile Object sink;

    private final byte[] order;
    private final DataDictionary dictionary;
    private final FIXMessageDecoder splitter = new FIXMessageDecoder();
    private final IoSession connection = new DummySession();
    private final List<Field<?>> fields = new ArrayList<>();
    private final String version, sender, target;
    private final int number;
    private final LocalDateTime time;
    private String piece;

    private Codec(String text, String file) throws Exception {
        order = text.getBytes(StandardCharsets.ISO_8859_1);
        dictionary = new DataDictionary(file);
        Message message = parse();
        message.iterator().forEachRemaining(fields::add);
        Message.Header header = message.getHeader();
        version = header.getString(BeginString.FIELD);
        sender = header.getString(SenderCompID.FIELD);
        target = header.getString(TargetCompID.FIELD);
        number = header.getInt(MsgSeqNum.FIELD);
        time = header.getUtcTimeStamp(SendingTime.FIELD);
        // QuickFIX/J sorts the fields, so only the length is the same.
        if (encode().length != order.length) {
            throw new IllegalStateException(new String(encode()));
        }
    }

    public static void main(String[] arguments) throws Exception {
        Codec codec = new Codec(arguments[0], arguments[1]);
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = lines.readLine()) != null; ) {
            boolean parses = line.startsWith("parse ");
            long count = Long.parseLong(line.split(" ")[1]), began = System.nanoTime();
            for (long done = 0; done < count; done++) {
                sink = parses ? codec.parse() : codec.encode();
            }
            System.out.println(System.nanoTime() - began);
        }
    }

    private Message parse() throws Exception {
        splitter.decode(connection, IoBuffer.wrap(order), this);
        Message message = new Message();
        message.fromString(piece, dictionary, true);
        dictionary.validate(message);
        return message;
    }

    private byte[] encode() {
        Message message = new Message();
        Message.Header header = message.getHeader();
        header.setString(BeginString.FIELD, version);
        header.setString(MsgType.FIELD, MsgType.ORDER_SINGLE);
        header.setInt(MsgSeqNum.FIELD, number);
        header.setString(SenderCompID.FIELD, sender);
        header.setString(TargetCompID.FIELD, target);
        header.setUtcTimeStamp(SendingTime.FIELD, time, UtcTimestampPrecision.MILLIS);
        for (Field<?> field : fields) {
            message.setString(field.getTag(), (String) field.getObject());
        }
        return message.toString().getBytes(StandardCharsets.ISO_8859_1);
    }

    @Override
    public void write(Object text) {
        piece = (String) text;
    }

    @Override
    public void flush(IoFilter.NextFilter next, IoSession session) {}
}
