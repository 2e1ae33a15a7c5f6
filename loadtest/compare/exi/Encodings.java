import static java.nio.charset.StandardCharsets.UTF_8;

import com.siemens.ct.exi.core.EXIFactory;
import com.siemens.ct.exi.core.helpers.DefaultEXIFactory;
import com.siemens.ct.exi.grammars.GrammarFactory;
import com.siemens.ct.exi.main.api.sax.SAXFactory;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.lang.management.ManagementFactory;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Locale;
import java.util.Random;
import javax.xml.parsers.SAXParserFactory;
import org.xml.sax.InputSource;
import org.xml.sax.XMLReader;
import org.xml.sax.helpers.DefaultHandler;

/** Bytes and CPU time of sensor readouts (XEP-0323) as XML and as EXI. */
class Encodings {
    static final int STANZAS = 1000;
    /** The fastest round counts; the first ones warm the compiler up. */
    static final int ROUNDS = 30;
    static final String[][] FIELDS = {
        {"Temperature", "°C"}, {"Humidity", "%"}, {"Pressure", "hPa"}, {"Voltage", "V"},
        {"Current", "A"}, {"Power", "W"}, {"Energy", "kWh"}, {"Flow", "l/s"},
    };

    interface Step {
        void run(byte[] document) throws Exception;
    }

    public static void main(String[] arguments) throws Exception {
        System.out.println("| fields | encoding | bytes | parse, µs | encode from XML, µs |\n|---|---|---|---|---|");
        for (int fields : new int[] {1, FIELDS.length}) {
            List<String> readouts = readouts(fields);
            var session = List.of(("<s xmlns='jabber:client'>" + String.join("", readouts) + "</s>").getBytes(UTF_8));
            var each = readouts.stream()
                .map(readout -> readout.replace("<message", "<message xmlns='jabber:client'").getBytes(UTF_8))
                .toList();
            row(fields, "XML", session, xmlReader(), "–");
            for (boolean hasSchema : new boolean[] {false, true}) {
                EXIFactory factory = DefaultEXIFactory.newInstance();
                // The defaults of XEP-0322 §2.4.3.
                factory.setValueMaxLength(64);
                factory.setValuePartitionCapacity(64);
                if (hasSchema) {
                    factory.setGrammars(GrammarFactory.newInstance().createGrammars("message.xsd"));
                }
                String name = hasSchema ? "EXI with schema" : "EXI without schema";
                exi(fields, name, each, new SAXFactory(factory));
                exi(fields, name + ", session-wide tables", session, new SAXFactory(factory));
            }
        }
    }

    static List<String> readouts(int fields) {
        var random = new Random(1);
        var readouts = new ArrayList<String>();
        for (int number = 0; number < STANZAS; number++) {
            var text = new StringBuilder(String.format(
                "<message to='collector@example.org/plant' id='%08x'>"
                    + "<fields xmlns='urn:xmpp:iot:sensordata' seqnr='1' done='true'>"
                    + "<node nodeId='meter-17'><timestamp value='%s'>",
                random.nextInt(), Instant.ofEpochSecond(1_800_000_000L + 60 * number)));
            for (int field = 0; field < fields; field++) {
                text.append(String.format(Locale.ROOT, "<numeric name='%s' momentary='true' value='%.2f' unit='%s'/>",
                    FIELDS[field][0], 100 * random.nextDouble(), FIELDS[field][1]));
            }
            readouts.add(text + "</timestamp></node></fields></message>");
        }
        return readouts;
    }

    static void exi(int fields, String name, List<byte[]> documents, SAXFactory factory) throws Exception {
        var encoder = factory.createEXIWriter();
        XMLReader reader = xmlReader();
        reader.setContentHandler(encoder);
        var encoded = new ArrayList<byte[]>();
        String encoding = micros(documents, document -> {
            var out = new ByteArrayOutputStream();
            encoder.setOutputStream(out);
            reader.parse(new InputSource(new ByteArrayInputStream(document)));
            encoded.add(out.toByteArray());
        });
        row(fields, name, encoded.subList(0, documents.size()), factory.createEXIReader(), encoding);
    }

    static void row(int fields, String name, List<byte[]> documents, XMLReader reader, String encoding) throws Exception {
        reader.setContentHandler(new DefaultHandler());
        String parsing = micros(documents, document -> reader.parse(new InputSource(new ByteArrayInputStream(document))));
        double bytes = documents.stream().mapToDouble(document -> document.length).sum() / STANZAS;
        System.out.printf("| %d | %s | %.0f | %s | %s |%n", fields, name, bytes, parsing, encoding);
    }

    /** CPU time of this thread for one stanza. */
    static String micros(List<byte[]> documents, Step step) throws Exception {
        var clock = ManagementFactory.getThreadMXBean();
        long best = Long.MAX_VALUE;
        for (int round = 0; round < ROUNDS; round++) {
            long began = clock.getCurrentThreadCpuTime();
            for (byte[] document : documents) {
                step.run(document);
            }
            best = Math.min(best, clock.getCurrentThreadCpuTime() - began);
        }
        return String.format(Locale.ROOT, "%.1f", best / 1000.0 / STANZAS);
    }

    static XMLReader xmlReader() throws Exception {
        return SAXParserFactory.newDefaultNSInstance().newSAXParser().getXMLReader();
    }
}
